#include "extension/programs/preload/sqlite_instance.h"

#include <dlfcn.h>
#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "extension/programs/preload/kept_variables.h"
#include "extension/programs/preload/loaded_files.h"
#include "extension/programs/common/binaries/sqlite_library.h"
#include "extension/programs/common/binaries/sqlite_search.h"

enum { kMostInstances = 8 };

static struct SqliteInstance instances[kMostInstances];
static _Atomic int instance_count;

static pthread_mutex_t load_mutex = PTHREAD_MUTEX_INITIALIZER;
static _Thread_local int is_loading; /* 1 while this thread holds load_mutex for a load */

/* Null until a copy of the extension opens a replicated database. That copy sets it. */
static const void* replicating_copy;

static int is_replicating(void) {
  return __atomic_load_n(&replicating_copy, __ATOMIC_SEQ_CST) != nullptr;
}

/* The extension looks this up by name (vfs/os/launcher.h). `function` is its sqlite3_vfs_find(). */
EXPORTED const void** dqlite_run_report_load(const void* function) {
  struct SqliteInstance* instance = instance_at(function);
  if (!instance) return &replicating_copy;

  instance->vfs_find = (VfsFind*)function;
  instance->has_extension = 1;
  return &replicating_copy;
}

/* --- the loading VFS --- */

/* SQLite reserves the space for a file before the extension is loaded, which needs about 200 bytes more than "unix". */
enum { kExtraFileBytes = 1024 };

int allow_unreplicated(const char* path, const char* reason) {
  const char* allowed = kept_value("DQLITE_ALLOW_UNREPLICATED");
  if (allowed && strcmp(allowed, "1") == 0) {
    report("warning", "%s is not replicated: %s", path, reason);
    return 1;
  }
  report("cannot open a database", "%s would not be replicated: %s", path, reason);
  return 0;
}

static int is_connected(const struct SqliteInstance* instance) {
  return instance->target != &instance->plain_vfs;
}

static int is_named(const char* name, const char* path) {
  return is_named_database(path) || is_named_database(name);
}

/* A database beside the named one may have been imported, or may be one whose changes must be refused. */
static int needs_extension(const char* name, const char* path) {
  return is_named(name, path) || (!is_replicating() && shares_node_with_named(path));
}

/* Waits if another thread is redirecting the cipher VFS, through which the file is about to be opened. A forked child does
   not wait, because it lacks that thread. */
static void note_other_database(struct SqliteInstance* instance) {
  if (is_loading) return;
  instance->has_opened_other = 1;
  if (instance->cipher_load_pid != getpid()) return;

  pthread_mutex_lock(&load_mutex);
  pthread_mutex_unlock(&load_mutex);
}

/* SQLite calls this before it opens a database file. */
static int resolve(struct SqliteInstance* instance, const char* name, int size, char* path) {
  const int code = instance->plain_vfs.xFullPathname(&instance->plain_vfs, name, size, path);
  if ((code & 0xff) != SQLITE_OK) return code;
  if ((!instance->has_opened_other || instance->cipher_load_pid) && !is_named(name, path)) note_other_database(instance);
  if (!is_connected(instance) && !needs_extension(name, path)) return code;
  /* After any other obstacle than a failure, the caller may be the extension, so may_open_plain() decides. */
  load_extension_into(instance, kDuringOpen);
  if (instance->state == kFailed)
    return !is_named(name, path) || allow_unreplicated(path, instance->failure) ? code : SQLITE_CANTOPEN;
  sqlite3_vfs* target = instance->target;
  return target->xFullPathname(target, name, size, path);
}

/* A wrong path is the most common mistake. Once the extension is loaded, it reports those of its SQLite. */
static void report_other_database(const struct SqliteInstance* instance, const char* path) {
  const char* database = named_database();
  if (!database || instance->has_extension || is_named_database(path)) return;
  if (is_replicating() && !is_near_named_database(path)) return;
  if (!is_first_report_of(path)) return;

  report("warning", "%s is opened for writing but is not replicated: DQLITE_DATABASE or --database names %s", path,
         database);
}

/* Until the load, a URI that asks for "unix" gets the loading VFS. */
static int asks_for_plain_vfs(const struct SqliteInstance* instance, const char* path) {
  const char* asked = is_connected(instance) ? instance->routines->uri_parameter(path, "vfs") : nullptr;
  return asked && strcmp(asked, "unix") == 0;
}

static int open_file(struct SqliteInstance* instance, const char* name, sqlite3_file* file, int flags, int* out_flags) {
  const int is_database = name && (flags & SQLITE_OPEN_MAIN_DB);
  sqlite3_vfs* target = is_database && asks_for_plain_vfs(instance, name) ? &instance->plain_vfs : instance->target;
  const int code = target->xOpen(target, name, file, flags, out_flags);
  if (code == SQLITE_OK && is_database && (flags & SQLITE_OPEN_READWRITE)) report_other_database(instance, name);
  return code;
}

/* Programs copy these functions into a VFS of their own, so the first argument does not identify the instance. */
#define DEFINE_METHODS(NUMBER)                                                                              \
  static int open_##NUMBER(sqlite3_vfs* vfs, const char* name, sqlite3_file* file, int flags, int* out) {   \
    (void)vfs;                                                                                              \
    return open_file(&instances[NUMBER], name, file, flags, out);                                           \
  }                                                                                                         \
  static int resolve_##NUMBER(sqlite3_vfs* vfs, const char* name, int size, char* path) {                   \
    (void)vfs;                                                                                              \
    return resolve(&instances[NUMBER], name, size, path);                                                   \
  }                                                                                                         \
  static int delete_##NUMBER(sqlite3_vfs* vfs, const char* name, int syncs) {                               \
    vfs = instances[NUMBER].target;                                                                         \
    return vfs->xDelete(vfs, name, syncs);                                                                  \
  }                                                                                                         \
  static int access_##NUMBER(sqlite3_vfs* vfs, const char* name, int flags, int* result) {                  \
    vfs = instances[NUMBER].target;                                                                         \
    return vfs->xAccess(vfs, name, flags, result);                                                          \
  }                                                                                                         \
  static int sleep_##NUMBER(sqlite3_vfs* vfs, int microseconds) {                                           \
    vfs = instances[NUMBER].target;                                                                         \
    return vfs->xSleep(vfs, microseconds);                                                                  \
  }
#define METHODS(NUMBER)                                                                         \
  {                                                                                             \
    .xOpen = open_##NUMBER, .xFullPathname = resolve_##NUMBER, .xDelete = delete_##NUMBER,      \
    .xAccess = access_##NUMBER, .xSleep = sleep_##NUMBER                                        \
  }

DEFINE_METHODS(0)
DEFINE_METHODS(1)
DEFINE_METHODS(2)
DEFINE_METHODS(3)
DEFINE_METHODS(4)
DEFINE_METHODS(5)
DEFINE_METHODS(6)
DEFINE_METHODS(7)
static const sqlite3_vfs kMethods[kMostInstances] = {METHODS(0), METHODS(1), METHODS(2), METHODS(3),
                                                     METHODS(4), METHODS(5), METHODS(6), METHODS(7)};

/* `unix_vfs` belongs to the instance with this number, and must not be registered yet. */
static void install_loading_vfs(int number, sqlite3_vfs* unix_vfs) {
  struct SqliteInstance* instance = &instances[number];
  instance->plain_vfs = *unix_vfs;
  instance->target = &instance->plain_vfs;
  instance->loading_vfs = unix_vfs;
  unix_vfs->szOsFile += kExtraFileBytes;
  unix_vfs->xOpen = kMethods[number].xOpen;
  unix_vfs->xFullPathname = kMethods[number].xFullPathname;
  unix_vfs->xDelete = kMethods[number].xDelete;
  unix_vfs->xAccess = kMethods[number].xAccess;
  unix_vfs->xSleep = kMethods[number].xSleep;
}

/* Called before the load: gives the name "unix" to the copy, on which the extension is then layered. */
static void register_plain_vfs(struct SqliteInstance* instance) {
  if (instance->routines->vfs_find(nullptr) != &instance->plain_vfs)
    instance->routines->vfs_register(&instance->plain_vfs, 0);
  __atomic_store_n(&instance->loading_vfs->zName, "dqlite-run", __ATOMIC_RELEASE); /* see vfs/os/launcher.h */
}

/* Called after a load that has failed. */
static void restore_name_of_loading_vfs(struct SqliteInstance* instance) {
  __atomic_store_n(&instance->loading_vfs->zName, instance->plain_vfs.zName, __ATOMIC_RELEASE);
}

/* Called after the load: forwards all later calls to the extension's default VFS. */
static void connect_loading_vfs(struct SqliteInstance* instance, enum LoadMoment moment) {
  sqlite3_vfs* replicating = instance->routines->vfs_find(nullptr);
  if (replicating == instance->loading_vfs || replicating->szOsFile > instance->loading_vfs->szOsFile) return;
  instance->target = replicating;
  /* Connections may exist already, and they share a cache or an in-memory database only with those of the same VFS. */
  if (moment == kDuringOpen) instance->routines->vfs_register(instance->loading_vfs, 1);
}

/* Returns 1 if the loading VFS is the default because connect_loading_vfs() has kept it so. An initialization moves
   SQLite's own VFSs in front of the extension's. */
static int is_loading_vfs_kept(const struct SqliteInstance* instance) {
  const sqlite3_api_routines* sqlite = instance->routines;
  sqlite3_mutex* list_mutex = sqlite->mutex_alloc ? sqlite->mutex_alloc(SQLITE_MUTEX_STATIC_MAIN) : nullptr;
  if (list_mutex) sqlite->mutex_enter(list_mutex);
  const sqlite3_vfs* next = instance->loading_vfs->pNext;
  while (next && next != instance->target && strcmp(next->zName, "unix-none") != 0) next = next->pNext;
  if (list_mutex) sqlite->mutex_leave(list_mutex);
  return is_connected(instance) && next == instance->target;
}

/* --- a default VFS that is layered on the loading VFS --- */

/* Returns 1 for the loading VFS and for its copies. */
static int opens_like_loading_vfs(const struct SqliteInstance* instance, const sqlite3_vfs* vfs) {
  return instance->loading_vfs && vfs->xOpen == instance->loading_vfs->xOpen;
}

/* Returns 1 for a VFS of SQLite3 Multiple Ciphers, which libSQL uses as well. */
static int is_cipher_vfs(const sqlite3_vfs* vfs) {
  return strncmp(vfs->zName, "multipleciphers", strlen("multipleciphers")) == 0;
}

/* A cipher VFS wraps each file, which the extension does not accept. It can be redirected only if it has opened no other
   database, because it would ignore later keys for that database. */
static int may_bypass_cipher_vfs(const struct SqliteInstance* instance, const sqlite3_vfs* vfs) {
  return instance->loading_vfs && vfs->pAppData == instance->loading_vfs && !opens_like_loading_vfs(instance, vfs) &&
         !instance->has_opened_other && is_cipher_vfs(vfs);
}

/* Returns a copy that is layered on the plain VFS, or null. The cipher recognizes its VFSs by their xOpen, and allocates each
   with sqlite3_malloc(), with private fields after the public ones. Its other methods only forward their calls. */
static sqlite3_vfs* copy_cipher_vfs(struct SqliteInstance* instance, sqlite3_vfs* cipher) {
  const sqlite3_uint64 size = instance->routines->msize(cipher);
  sqlite3_vfs* copy = instance->routines->malloc64(size);
  if (!copy) return nullptr;

  memcpy(copy, cipher, size);
  *copy = instance->plain_vfs;
  copy->zName = "multipleciphers-dqlite-run"; /* see vfs/os/launcher.h */
  copy->pAppData = &instance->plain_vfs;
  copy->szOsFile = cipher->szOsFile - kExtraFileBytes;
  copy->xOpen = cipher->xOpen;
  return copy;
}

/* Returns 1 if the extension can be loaded below the default VFS. If it has once been layered on such a VFS, the calls would
   lead in a circle. */
static int may_load_below(const struct SqliteInstance* instance, const sqlite3_vfs* vfs) {
  return (instance->state == kWithoutExtension || is_connected(instance)) &&
         (opens_like_loading_vfs(instance, vfs) || may_bypass_cipher_vfs(instance, vfs));
}

/* --- the list --- */

/* Serializes additions and searches. Only the lock of dl_iterate_phdr() is taken while it is held. */
static pthread_mutex_t list_mutex = PTHREAD_MUTEX_INITIALIZER;

static void lock_list(void) {
  pthread_mutex_lock(&list_mutex);
}

static void unlock_list(void) {
  pthread_mutex_unlock(&list_mutex);
}

/* A child that is forked during a search would inherit the lock of dl_iterate_phdr(), and hang in dlopen(). */
__attribute__((constructor)) static void delay_forks_during_searches(void) {
  pthread_atfork(lock_list, unlock_list, unlock_list);
}

struct SqliteInstance* instance_at(const void* address) {
  const int count = instance_count;
  for (int i = 0; i < count; i++) {
    if (is_code_at(&instances[i].image, (uintptr_t)address)) return &instances[i];
  }
  return nullptr;
}

/* `unix_vfs` is null if it must not be changed. */
static void add_instance(const struct Image* image, const void* function, sqlite3_vfs* unix_vfs) {
  const int number = instance_count;
  if (number == kMostInstances) return;
  instances[number].image = *image;
  instances[number].function = function;
  if (unix_vfs) install_loading_vfs(number, unix_vfs);
  instance_count = number + 1;
}

/* A library's constructor may have made a guard page of its data. Before Linux 5.14, this cannot tell. */
static int is_readable(const struct Segment* segment) {
  enum { kPopulateRead = 22 /* MADV_POPULATE_READ */ };
  const size_t offset = segment->address % (size_t)getpagesize();
  void* page = (void*)(segment->bytes - offset);
  return madvise(page, offset + segment->size, kPopulateRead) == 0 || madvise(page, 0, kPopulateRead) != 0;
}

static void discover_instances_in(const struct Image* image) {
  for (int i = 0; i < image->segment_count; i++) {
    if (image->segments[i].is_writable && !is_readable(&image->segments[i])) return;
  }
  for (uint64_t address = 0; (address = find_unix_vfs(image, address)) != 0;) {
    sqlite3_vfs* vfs = (sqlite3_vfs*)bytes_at(image, address, sizeof *vfs);
    /* A VFS that is linked to others is in use, so the size of its files cannot change. */
    if (!vfs->pNext) add_instance(image, vfs->xOpen, vfs);
  }
}

void discover_instances(void* first) {
  const int saved_errno = errno;
  const int known = instance_count;
  lock_list();
  visit_loaded_files(first, discover_instances_in);
  unlock_list();
  for (int i = known; i < instance_count; i++) library_at(instances[i].function); /* keeps the file loaded */
  errno = saved_errno;
}

struct SqliteInstance* instance_with(const void* function) {
  struct LoadedFile file;
  if (!instance_at(function) && find_loaded_file(function, &file) && handle_of(&file)) {
    lock_list();
    if (!instance_at(function)) add_instance(&file.image, function, nullptr);
    unlock_list();
  }
  return instance_at(function);
}

/* --- loading --- */

static const sqlite3_api_routines* find_routines(const struct SqliteInstance* instance) {
  struct LoadedFile file;
  void* library = find_loaded_file(instance->function, &file) ? handle_of(&file) : nullptr;
  /* dlsym() also searches the libraries that a file depends on. */
  const int has_symbols = library && is_code_at(&instance->image, (uintptr_t)dlsym(library, "sqlite3_open")) &&
                          is_code_at(&instance->image, (uintptr_t)dlsym(library, "sqlite3_auto_extension"));
  const sqlite3_api_routines* routines = has_symbols ? routines_of_library(library) : nullptr;
  (void)dlerror(); /* the program must not see an error of these lookups */
  if (routines) return routines;
  const struct RoutineTable table = find_routine_table(&instance->image, (uintptr_t)instance->function);
  return table.address ? (const sqlite3_api_routines*)bytes_at(&instance->image, table.address, 1) : nullptr;
}

/* Returns the path of the library to load. If no duplicate can be made, the original refuses the load and gives the reason. */
static const char* extension_for(struct SqliteInstance* instance) {
  const char* original = kept_value("DQLITE_EXTENSION");
  if (instance->duplicate_path[0]) return instance->duplicate_path;
  if (!instance->routines || instance->state == kWithExtension || is_replicating()) return original;

  int is_taken = 0;
  for (int i = 0; i < instance_count; i++) is_taken |= instances[i].has_extension;
  if (is_taken && duplicate_library(original, instance->duplicate_path, sizeof instance->duplicate_path))
    return instance->duplicate_path;
  instance->duplicate_path[0] = 0;
  return original;
}

/* The extension reads the environment, which the program may have emptied. */
static int load_with_variables(struct SqliteInstance* instance) {
  char** variables = environ;
  static char** room; /* never freed: other threads may be reading the environment */
  room = calloc(room_to_restore(variables), sizeof *room);
  if (!room) {
    snprintf(instance->failure, sizeof instance->failure, "out of memory");
    return 0;
  }
  const int is_restored = restore_variables(variables, room).added != nullptr;
  if (is_restored) environ = room;
  const int is_loaded = load_extension_with(instance->routines, extension_for(instance), instance->failure,
                                            sizeof instance->failure);
  if (is_restored && environ == room) environ = variables;
  return is_loaded;
}

/* The extension is layered on the default VFS. */
static enum InstanceState load_over_default(struct SqliteInstance* instance, enum LoadMoment moment) {
  const sqlite3_api_routines* sqlite = instance->routines;
  const sqlite3_vfs* former = sqlite ? sqlite->vfs_find(nullptr) : nullptr;
  if (sqlite && instance->loading_vfs) register_plain_vfs(instance);
  if (!load_with_variables(instance)) {
    if (instance->loading_vfs) restore_name_of_loading_vfs(instance);
    return kFailed;
  }
  if (sqlite->vfs_find(nullptr) != former) instance->default_before_load = former;
  /* Otherwise the program has a default VFS of its own. The extension is then layered on that, and that may be layered
     on the loading VFS, which must not lead back to the extension. */
  if (former == instance->loading_vfs) connect_loading_vfs(instance, moment);
  return kWithExtension;
}

/* Connections have already chosen the cipher VFS, so it is redirected to the extension. The extension opens plain files through
   a copy of it, so that their keys work (vfs/sqlite/cipher_vfs.h). The copy outlives sqlite3_shutdown(). */
static enum InstanceState load_with_cipher(struct SqliteInstance* instance, sqlite3_vfs* cipher) {
  const sqlite3_api_routines* sqlite = instance->routines;
  sqlite3_vfs* copy = nullptr;
  if (!is_connected(instance)) copy = copy_cipher_vfs(instance, cipher);
  if (!is_connected(instance) && !copy) {
    snprintf(instance->failure, sizeof instance->failure, "out of memory");
    return kFailed;
  }

  if (copy) sqlite->vfs_register(copy, 0);
  register_plain_vfs(instance);
  if (!load_with_variables(instance)) {
    restore_name_of_loading_vfs(instance);
    if (copy) sqlite->vfs_unregister(copy); /* otherwise sqlite3_shutdown() frees their common mutex twice */
    return kFailed;
  }

  /* The loading VFS must not become the default even briefly, because it lacks the cipher's private fields. */
  connect_loading_vfs(instance, kBeforeOpen);
  if (is_connected(instance)) __atomic_store_n(&cipher->xOpen, instance->loading_vfs->xOpen, __ATOMIC_RELEASE);
  sqlite->vfs_register(cipher, 1);
  return kWithExtension;
}

/* Without `routines`, this works only after the program has registered libsqlite-quorum.a, and returns null before. */
static const sqlite3_vfs* find_vfs(const struct SqliteInstance* instance, const char* name) {
  VfsFind* find = instance->routines ? instance->routines->vfs_find : instance->vfs_find;
  return find ? find(name) : nullptr;
}

static enum InstanceState load(struct SqliteInstance* instance, enum LoadMoment moment) {
  if (!instance->routines) instance->routines = find_routines(instance);
  const sqlite3_api_routines* sqlite = instance->routines;
  /* The program's copy may come from another file, and is layered on the loading VFS. */
  if (instance->state != kWithExtension && find_vfs(instance, "dqlite")) return kLoadedByProgram;
  sqlite3_vfs* chosen = sqlite ? sqlite->vfs_find(nullptr) : nullptr;
  if (!chosen || moment == kBeforeOpen || chosen == instance->loading_vfs) return load_over_default(instance, moment);
  if (!may_load_below(instance, chosen)) return instance->state;
  if (!opens_like_loading_vfs(instance, chosen)) {
    /* note_other_database() uses these two fields in the opposite order, so at least one thread notices the other. */
    instance->cipher_load_pid = getpid();
    const enum InstanceState state = instance->has_opened_other ? instance->state : load_with_cipher(instance, chosen);
    instance->cipher_load_pid = 0;
    return state;
  }

  sqlite->vfs_register(instance->loading_vfs, 1);
  const enum InstanceState state = load_over_default(instance, moment);
  sqlite->vfs_register(chosen, 1);
  return state;
}

/* sqlite3_shutdown() discards automatic extensions, and the next initialization restores SQLite's default VFS. */
static int needs_load(const struct SqliteInstance* instance) {
  if (instance->state == kWithoutExtension || instance->state == kFailed) return instance->state != kFailed;
  const sqlite3_vfs* present = find_vfs(instance, nullptr);
  if (instance->state == kLoadedByProgram) return strcmp(present->zName, "unix") == 0;
  if (present == instance->loading_vfs) return !is_loading_vfs_kept(instance);
  /* An initialization makes a new default VFS of SQLite3 Multiple Ciphers. */
  if (is_connected(instance) && may_bypass_cipher_vfs(instance, present)) return 1;
  return present == instance->default_before_load || present == &instance->plain_vfs;
}

/* Called under the mutex of the loads. Writes the text only once, because other threads may be reading it. */
static const char* why_not_loaded(struct SqliteInstance* instance) {
  if (instance->state == kLoadedByProgram)
    return "the program has loaded dqlite.so itself, but that is not the default VFS; open the database with vfs=dqlite";
  if (instance->has_opened_other && is_cipher_vfs(instance->routines->vfs_find(nullptr)))
    return "the program has chosen another default VFS, which has already opened a file that may be encrypted; open the "
           "replicated database first, or make the program load dqlite.so on a connection to :memory: before the open";
  if (instance->obstacle[0]) return instance->obstacle;
  snprintf(instance->obstacle, sizeof instance->obstacle,
           "%s, or make the program load the extension %s on a connection to :memory: before the open%s",
           instance->loading_vfs
               ? "the program has chosen another default VFS; keep SQLite's"
               : "this SQLite was initialized before dqlite-run could redirect it; add its library to LD_PRELOAD",
           kept_value("DQLITE_EXTENSION"),
           instance->loading_vfs ? ". The database then bypasses that VFS, including any encryption" : "");
  return instance->obstacle;
}

const char* load_extension_into(struct SqliteInstance* instance, enum LoadMoment moment) {
  if (is_loading) return "an automatic extension opens the database while dqlite.so is being loaded";
  const char* obstacle = nullptr;
  if (needs_load(instance)) {
    pthread_mutex_lock(&load_mutex);
    is_loading = 1;
    if (needs_load(instance)) instance->state = load(instance, moment);
    if (needs_load(instance)) obstacle = why_not_loaded(instance);
    is_loading = 0;
    pthread_mutex_unlock(&load_mutex);
  }
  return instance->state == kFailed ? instance->failure : obstacle;
}
