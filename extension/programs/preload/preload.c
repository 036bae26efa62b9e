/* dqlite-preload.so: makes the program that dqlite-run starts, and its children, load dqlite.so.

   The extension is loaded when the program opens a database, so that programs without SQLite pay almost nothing, and
   others may configure SQLite first. The dynamic linker finds the functions of this file before those of SQLite and
   the C library. They cover three cases:

   1. The program calls sqlite3_open() or a variant in a shared library. The extension is loaded before the call.
   2. SQLite is linked into the program or an addon, or is called through dlsym(). Every SQLite gets the loading VFS
      (sqlite_instance.h) as soon as its file is loaded, and that VFS loads the extension for the named database.
   3. SQLite opens the named database as a plain file in spite of both. That open is refused (preload_open.c).

   A SQLite in another namespace of dlmopen() calls none of these functions, so its load is reported.

   dqlite-run sets DQLITE_EXTENSION to the path of dqlite.so. Without it, or without DQLITE_DATABASE, nothing is done. */
#include <dlfcn.h>
#include <string.h>

#include "extension/programs/common/binaries/elf_file.h"
#include "extension/programs/preload/kept_variables.h"
#include "extension/programs/preload/loaded_files.h"
#include "extension/programs/preload/sqlite_instance.h"
#include "extension/programs/common/binaries/sqlite_search.h"

typedef int Open(const char* name, sqlite3** handle);
typedef int OpenV2(const char* name, sqlite3** handle, int flags, const char* vfs);
typedef int Open16(const void* name, sqlite3** handle);
typedef void* Dlopen(const char* name, int mode);

/* Also called from the functions below, because the constructor of another library may come first. */
__attribute__((constructor)) static void begin(void) {
  static int has_begun;
  if (has_begun) return;
  has_begun = 1;
  keep_variables();
  if (kept_value("DQLITE_EXTENSION")) discover_instances(nullptr);
}

static int is_enabled(void) {
  begin();
  return kept_value("DQLITE_EXTENSION") != nullptr;
}

/* --- 1. SQLite's functions --- */

/* Loads the extension into the SQLite that contains `function`. */
static void load_into_owner_of(const void* function) {
  struct SqliteInstance* instance = function && is_enabled() ? instance_with(function) : nullptr;
  if (!instance || instance->state == kFailed) return;
  load_extension_into(instance, kBeforeOpen);
  struct LoadedFile file;
  if (instance->state == kFailed && find_loaded_file(function, &file))
    report("replication is unavailable", "%s: %s", file.path, instance->failure);
}

/* Returns the function that the code at `caller` would have called without this library. A module may have a SQLite of
   its own, under any file name. The extension links none, and the caller of a tail call is not known. */
static void* find_original(const char* name, const void* caller) {
  static void* _Atomic previous_library;
  void* found = dlsym(RTLD_NEXT, name);
  if (found) return found;
  void* module = library_at(caller);
  if (module) found = dlsym(module, name);
  if (!found && previous_library) found = dlsym(previous_library, name);
  if (!found) found = find_in_libraries(name, dlsym(library_at(begin), name));
  if (found && !previous_library) previous_library = library_at(found);
  return found;
}

static void* prepare(const char* name, const void* caller) {
  void* original = find_original(name, caller);
  load_into_owner_of(original);
  return original;
}

static int without_sqlite(sqlite3** handle) {
  *handle = nullptr;
  return SQLITE_CANTOPEN;
}

EXPORTED int sqlite3_open(const char* name, sqlite3** handle) {
  Open* next = (Open*)prepare("sqlite3_open", __builtin_return_address(0));
  return next ? next(name, handle) : without_sqlite(handle);
}

EXPORTED int sqlite3_open_v2(const char* name, sqlite3** handle, int flags, const char* vfs) {
  OpenV2* next = (OpenV2*)prepare("sqlite3_open_v2", __builtin_return_address(0));
  return next ? next(name, handle, flags, vfs) : without_sqlite(handle);
}

EXPORTED int sqlite3_open16(const void* name, sqlite3** handle) {
  Open16* next = (Open16*)prepare("sqlite3_open16", __builtin_return_address(0));
  return next ? next(name, handle) : without_sqlite(handle);
}

/* --- 2. Libraries that are loaded later --- */

/* Returns `module`, which may be null. */
static __attribute__((noinline)) void* discover_in(void* module, int mode) {
  if (!module) return nullptr;
  discover_instances(module);
#ifdef RTLD_DEEPBIND
  /* Such a module calls its own dependencies directly, and not the functions above. PHP loads its modules this way. */
  if (mode & RTLD_DEEPBIND) load_into_owner_of(dlsym(module, "sqlite3_open_v2"));
#else
  (void)mode;
#endif
  (void)dlerror(); /* the program's call has succeeded */
  return module;
}

/* If the result depends on the caller's address, this function ends in a tail call, and cannot search the new files. */
EXPORTED void* dlopen(const char* name, int mode) {
  static Dlopen* _Atomic next;
  if (!next) next = (Dlopen*)dlsym(RTLD_NEXT, "dlopen");
  if (!name || (mode & RTLD_NOLOAD) || !is_enabled() || !resolves_identically(name, __builtin_return_address(0)))
    return next(name, mode);
  return discover_in(next(name, mode), mode);
}

#ifdef __GLIBC__
typedef void* Dlmopen(Lmid_t space, const char* name, int mode);

static void report_other_namespace(const char* path) {
  report("warning",
         "%s cannot be reached: it is loaded by dlmopen() into a separate namespace, so its databases stay plain files; "
         "load it with dlopen()",
         path);
}

/* Examines the files on disk, because dl_iterate_phdr() lists only the caller's namespace. Returns `module`. */
static __attribute__((noinline)) void* report_sqlite_in(void* module) {
  char path[PATH_MAX];
  for (int number = 0; module && path_of_later_file(module, number, path); number++) {
    struct ElfFile elf;
    open_elf_file(path, &elf);
    if (contains_sqlite(&elf.image)) report_other_namespace(path);
    close_elf_file(&elf);
  }
  return module;
}

/* May end in a tail call like dlopen(). Only the name then shows a SQLite. */
EXPORTED void* dlmopen(Lmid_t space, const char* name, int mode) {
  static Dlmopen* _Atomic next;
  if (!next) next = (Dlmopen*)dlsym(RTLD_NEXT, "dlmopen");
  if (!name || (mode & RTLD_NOLOAD) || !is_enabled() || !named_database()) return next(space, name, mode);
  if (resolves_identically(name, __builtin_return_address(0)))
    return space == LM_ID_BASE ? discover_in(next(space, name, mode), mode) : report_sqlite_in(next(space, name, mode));
  if (space != LM_ID_BASE && strstr(name, "sqlite")) report_other_namespace(name);
  return next(space, name, mode);
}
#endif
