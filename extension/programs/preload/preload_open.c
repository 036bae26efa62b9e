/* The functions of the C library that open a file, as dqlite-preload.so defines them. They have three purposes:

   - SQLite may be about to open the named database as a plain file, in spite of preload.c. That open is refused.
   - The program may be about to copy a replicated file, which no checkpoint may change meanwhile (copy_lock.h).
   - The program may create a database without SQLite (created_files.h).

   The C library's functions call each other directly, so each needs its own definition. The names in C differ from the symbols,
   because _FORTIFY_SOURCE defines some of them inline, and _FILE_OFFSET_BITS renames them. */
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "extension/programs/common/binaries/sqlite_search.h"
#include "extension/programs/preload/copy_lock.h"
#include "extension/programs/preload/created_files.h"
#include "extension/programs/preload/kept_variables.h"
#include "extension/programs/preload/loaded_files.h"
#include "extension/programs/preload/sqlite_instance.h"

typedef int OpenFile(const char* path, int flags, ...);
typedef int OpenFileAt(int directory, const char* path, int flags, ...);
typedef FILE* OpenStream(const char* path, const char* mode);
typedef FILE* ReopenStream(const char* path, const char* mode, FILE* stream);

/* With a 64-bit off_t, the variants of a function do the same. SQLite calls those that end in 64, if they exist. */
static_assert(sizeof(off_t) == 8);
#define PLAIN_SYMBOL(NAME) NAME
#ifdef __GLIBC__
#define LARGE_FILE_SYMBOL(NAME) NAME "64"
#else
#define LARGE_FILE_SYMBOL(NAME) NAME
#endif

/* Another library may define only one variant, so each call is passed on under its own name. */
enum Variant { kPlain, kLargeFile, kVariants };

static struct Functions {
  OpenFile* open;
  OpenFileAt* openat;
  OpenStream* fopen;
  ReopenStream* freopen;
} functions[kVariants];

#define FIND_FUNCTIONS(SYMBOL)                                                                          \
  (struct Functions) {                                                                                  \
    (OpenFile*)dlsym(RTLD_NEXT, SYMBOL("open")), (OpenFileAt*)dlsym(RTLD_NEXT, SYMBOL("openat")),       \
        (OpenStream*)dlsym(RTLD_NEXT, SYMBOL("fopen")), (ReopenStream*)dlsym(RTLD_NEXT, SYMBOL("freopen")) \
  }

__attribute__((constructor)) static void find_functions(void) {
  functions[kPlain] = FIND_FUNCTIONS(PLAIN_SYMBOL);
  functions[kLargeFile] = FIND_FUNCTIONS(LARGE_FILE_SYMBOL);
}

/* --- a SQLite that opens the named database as a plain file --- */

/* `caller` is the address of the code that opens the file. */
static __attribute__((noinline)) int may_open_plain(const char* path, const void* caller) {
  struct LoadedFile file;
  if (!instance_at(caller) && !(find_loaded_file(caller, &file) && contains_sqlite(&file.image))) return 1;
  struct SqliteInstance* instance = instance_with(caller);
  if (!instance) return allow_unreplicated(path, "this process has too many copies of SQLite");
  /* At the end of this open, the extension refuses a new connection unless its VFS is permitted. */
  const char* obstacle = load_extension_into(instance, kDuringOpen);
  return !obstacle || allow_unreplicated(path, obstacle);
}

static int is_refused(const struct OpenCall* call) {
  const int has_flags_of_sqlite = (call->flags & ~(O_CREAT | O_LARGEFILE)) == (O_RDWR | O_NOFOLLOW | O_CLOEXEC);
  return call->function == kOpen && has_flags_of_sqlite && is_named_database(call->path) &&
         !may_open_plain(call->path, call->caller);
}

/* --- descriptors --- */

static int needs_mode(int flags) {
  return (flags & O_CREAT) || (flags & O_TMPFILE) == O_TMPFILE;
}

/* Programs reopen logs and lock files all the time, which must not cost more. */
static int writes_new_file(int flags) {
  return (flags & O_CREAT) && !(flags & O_APPEND) && ((flags & O_ACCMODE) == O_WRONLY || (flags & O_TRUNC));
}

/* The constructor of another library may come first. That may be an allocator, which dlsym() would call again. */
static int pass_on(const struct Functions* next, const struct OpenCall* call, mode_t mode) {
  if (call->function == kOpen && next->open) return next->open(call->path, call->flags, mode);
  if (next->openat) return next->openat(call->directory, call->path, call->flags, mode);
  return (int)syscall(SYS_openat, call->directory, call->path, call->flags, mode);
}

static int open_descriptor(enum Variant variant, const struct OpenCall* call, mode_t mode) {
  if (is_refused(call)) {
    errno = EISDIR; /* after any other error, SQLite opens the file for reading */
    return -1;
  }

  const int descriptor = pass_on(&functions[variant], call, mode);
  maybe_lock_for_copy(call, descriptor);
  if (writes_new_file(call->flags)) maybe_note_creation(call->path, descriptor);
  return descriptor;
}

#define CALL(FUNCTION, DIRECTORY) &(struct OpenCall){FUNCTION, DIRECTORY, path, flags, __builtin_return_address(0)}

/* The argument after `flags` exists only if the call creates a file. */
#define RETURN_OPENED(VARIANT, FUNCTION, DIRECTORY)                 \
  va_list rest;                                                     \
  va_start(rest, flags);                                            \
  const mode_t mode = needs_mode(flags) ? va_arg(rest, mode_t) : 0; \
  va_end(rest);                                                     \
  return open_descriptor(VARIANT, CALL(FUNCTION, DIRECTORY), mode)

/* --- streams --- */

static const struct Functions* stream_functions(enum Variant variant) {
  if (!functions[variant].freopen) find_functions();
  return &functions[variant];
}

/* Returns `stream`, which may be null. `path` is null if freopen() only changes the mode. */
static FILE* opened_stream(FILE* stream, const char* path, const char* mode) {
  if (stream && path && *mode == 'r')
    maybe_lock_for_copy(&(struct OpenCall){kOpenStream, AT_FDCWD, path, O_RDONLY, nullptr}, fileno(stream));
  if (stream && path && *mode == 'w') maybe_note_creation(path, fileno(stream));
  return stream;
}

/* --- the symbols --- */

#define DEFINE_FUNCTIONS(NAME, VARIANT, SYMBOL)                                                                      \
  EXPORTED int open_##NAME(const char* path, int flags, ...) __asm__(SYMBOL("open"));                       \
  int open_##NAME(const char* path, int flags, ...) {                                                       \
    RETURN_OPENED(VARIANT, kOpen, AT_FDCWD);                                                                   \
  }                                                                                                            \
  EXPORTED int openat_##NAME(int directory, const char* path, int flags, ...) __asm__(SYMBOL("openat"));    \
  int openat_##NAME(int directory, const char* path, int flags, ...) {                                      \
    RETURN_OPENED(VARIANT, kOpenAt, directory);                                                                \
  }                                                                                                            \
  EXPORTED FILE* fopen_##NAME(const char* path, const char* mode) __asm__(SYMBOL("fopen"));                 \
  FILE* fopen_##NAME(const char* path, const char* mode) {                                                  \
    return opened_stream(stream_functions(VARIANT)->fopen(path, mode), path, mode);                            \
  }                                                                                                            \
  EXPORTED FILE* freopen_##NAME(const char* path, const char* mode, FILE* stream) __asm__(SYMBOL("freopen")); \
  FILE* freopen_##NAME(const char* path, const char* mode, FILE* stream) {                                  \
    return opened_stream(stream_functions(VARIANT)->freopen(path, mode, stream), path, mode);                  \
  }

DEFINE_FUNCTIONS(large_file, kLargeFile, LARGE_FILE_SYMBOL)

#ifdef __GLIBC__
DEFINE_FUNCTIONS(plain, kPlain, PLAIN_SYMBOL)

/* _FORTIFY_SOURCE calls these if the flags are not constant, as in tar. Like the originals, they abort if a mode is missing. */
#define DEFINE_CHECKING_FUNCTIONS(NAME, VARIANT, SYMBOL)                                                                   \
  EXPORTED int checked_open_##NAME(const char* path, int flags) __asm__("__" SYMBOL("open") "_2");                \
  int checked_open_##NAME(const char* path, int flags) {                                                          \
    if (needs_mode(flags)) abort();                                                                                  \
    return open_descriptor(VARIANT, CALL(kOpen, AT_FDCWD), 0);                                                       \
  }                                                                                                                  \
  EXPORTED int checked_openat_##NAME(int directory, const char* path, int flags) __asm__("__" SYMBOL("openat") "_2"); \
  int checked_openat_##NAME(int directory, const char* path, int flags) {                                         \
    if (needs_mode(flags)) abort();                                                                                  \
    return open_descriptor(VARIANT, CALL(kOpenAt, directory), 0);                                                    \
  }

DEFINE_CHECKING_FUNCTIONS(large_file, kLargeFile, LARGE_FILE_SYMBOL)
DEFINE_CHECKING_FUNCTIONS(plain, kPlain, PLAIN_SYMBOL)
#endif
