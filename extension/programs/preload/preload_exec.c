/* The functions of the C library that start a program, as dqlite-preload.so defines them: the program gets the
   variables of dqlite-run even if its parent has dropped them. Otherwise it would write to a plain file. If the
   program's SQLite cannot be reached, a warning is printed. The program starts anyway, because it may be a tool that never
   opens the replicated database.

   The C library's functions call each other directly, so each needs its own definition. Those of the exec family run
   between vfork() and exec(), and therefore use only the stack. */
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <spawn.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "extension/programs/preload/kept_variables.h"
#include "extension/programs/common/binaries/program_file.h"
#include "extension/programs/common/binaries/reachability.h"
#include "extension/programs/preload/report.h"

typedef int Exec(const char* file, char* const* arguments, char* const* environment);
typedef int ExecDescriptor(int file, char* const* arguments, char* const* environment);
typedef int ExecAt(int directory, const char* file, char* const* arguments, char* const* environment, int flags);
typedef int Spawn(pid_t* child, const char* file, const posix_spawn_file_actions_t* actions,
                  const posix_spawnattr_t* attributes, char* const* arguments, char* const* environment);
typedef int System(const char* command);
typedef FILE* Popen(const char* command, const char* mode);

static struct Functions {
  Exec* execve;
  Exec* execvpe;
  ExecDescriptor* fexecve;
  ExecAt* execveat; /* null before glibc 2.34 */
  Spawn* posix_spawn;
  Spawn* posix_spawnp;
  System* system;
  Popen* popen;
} functions;

/* dlsym() takes a lock, which a forked child may have inherited. So this runs before the program does. */
__attribute__((constructor)) static void find_functions(void) {
  functions = (struct Functions){
      (Exec*)dlsym(RTLD_NEXT, "execve"),
      (Exec*)dlsym(RTLD_NEXT, "execvpe"),
      (ExecDescriptor*)dlsym(RTLD_NEXT, "fexecve"),
      (ExecAt*)dlsym(RTLD_NEXT, "execveat"),
      (Spawn*)dlsym(RTLD_NEXT, "posix_spawn"),
      (Spawn*)dlsym(RTLD_NEXT, "posix_spawnp"),
      (System*)dlsym(RTLD_NEXT, "system"),
      (Popen*)dlsym(RTLD_NEXT, "popen"),
  };
}

/* The constructor of another library may come first. */
static const struct Functions* next(void) {
  if (!functions.popen) find_functions();
  return &functions;
}

/* --- the warning --- */

/* Not inlined, so that its stack space is free again for the call of the C library. */
static __attribute__((noinline)) void warn_if_unreachable(const char* command, enum Lookup lookup, char* const* arguments,
                                                          char* const* environment) {
  if (!command || !is_meant_to_replicate(environment)) return;
  const int saved_errno = errno;
  /* Unlike exec(), open() and write() are cancellation points. A child of vfork() would unwind its parent's stack. */
  int cancel_state = 0;
  pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &cancel_state);
  struct Reachability child;
  if (find_command(command, lookup, child.file) && follow_interpreters(child.file, kEnvItself) &&
      is_child_unreachable(&child, arguments)) {
    report("warning",
           "%s %s. It is started anyway, and its databases may stay plain files; if that is intended, give it an empty "
           "DQLITE_DATABASE; if it is the application, run it with dqlite-run --single --files --forward --paged",
           child.file, child.explanation);
  }
  pthread_setcancelstate(cancel_state, &cancel_state);
  errno = saved_errno;
}

/* Takes the first two arguments of execveat(). */
static void warn_if_unreachable_at(int directory, const char* name, char* const* arguments, char* const* environment) {
  if (*name == '/' || directory == AT_FDCWD) {
    warn_if_unreachable(name, kAsGiven, arguments, environment);
    return;
  }
  char path[sizeof "/proc/self/fd/-2147483648/" + strnlen(name, PATH_MAX)];
  snprintf(path, sizeof path, "/proc/self/fd/%d%s%s", directory, *name ? "/" : "", name);
  warn_if_unreachable(path, kAsGiven, arguments, environment);
}

/* --- with an array of arguments --- */

static int exec_restored(Exec* exec, const char* file, char* const* arguments, char* const* environment) {
  warn_if_unreachable(file, exec == next()->execvpe ? kInPath : kAsGiven, arguments, environment);
  char* room[room_to_restore(environment)];
  return exec(file, arguments, restore_variables(environment, room).environment);
}

EXPORTED int execve(const char* file, char* const arguments[], char* const environment[]) {
  return exec_restored(next()->execve, file, arguments, environment);
}

EXPORTED int execvpe(const char* file, char* const arguments[], char* const environment[]) {
  return exec_restored(next()->execvpe, file, arguments, environment);
}

EXPORTED int execv(const char* file, char* const arguments[]) {
  return exec_restored(next()->execve, file, arguments, environ);
}

EXPORTED int execvp(const char* file, char* const arguments[]) {
  return exec_restored(next()->execvpe, file, arguments, environ);
}

EXPORTED int fexecve(int file, char* const arguments[], char* const environment[]) {
  warn_if_unreachable_at(file, "", arguments, environment);
  char* room[room_to_restore(environment)];
  return next()->fexecve(file, arguments, restore_variables(environment, room).environment);
}

EXPORTED int execveat(int directory, const char* file, char* const arguments[], char* const environment[], int flags) {
  if (!next()->execveat) {
    errno = ENOSYS;
    return -1;
  }
  warn_if_unreachable_at(directory, file, arguments, environment);
  char* room[room_to_restore(environment)];
  return next()->execveat(directory, file, arguments, restore_variables(environment, room).environment, flags);
}

/* These two examine no arguments, because they run in the parent. An argument may be a database that has the permission
   to execute, and closing that file would release the parent's locks on it. */

EXPORTED int posix_spawn(pid_t* child, const char* file, const posix_spawn_file_actions_t* actions,
                         const posix_spawnattr_t* attributes, char* const arguments[], char* const environment[]) {
  warn_if_unreachable(file, kAsGiven, nullptr, environment);
  char* room[room_to_restore(environment)];
  return next()->posix_spawn(child, file, actions, attributes, arguments, restore_variables(environment, room).environment);
}

EXPORTED int posix_spawnp(pid_t* child, const char* file, const posix_spawn_file_actions_t* actions,
                          const posix_spawnattr_t* attributes, char* const arguments[], char* const environment[]) {
  warn_if_unreachable(file, kInPath, nullptr, environment);
  char* room[room_to_restore(environment)];
  return next()->posix_spawnp(child, file, actions, attributes, arguments, restore_variables(environment, room).environment);
}

/* --- with a list of arguments --- */

/* `has_environment`: one follows the null that ends the list. */
static int exec_list(Exec* exec, const char* file, const char* first, va_list rest, int has_environment) {
  va_list counted;
  va_copy(counted, rest);
  size_t count = 0;
  for (const char* each = first; each; each = va_arg(counted, const char*)) count++;
  va_end(counted);
  char* arguments[count + 1];
  arguments[0] = (char*)first;
  for (size_t i = 1; i <= count; i++) arguments[i] = va_arg(rest, char*);
  return exec_restored(exec, file, arguments, has_environment ? va_arg(rest, char* const*) : environ);
}

EXPORTED int execl(const char* file, const char* first, ...) {
  va_list rest;
  va_start(rest, first);
  const int result = exec_list(next()->execve, file, first, rest, 0);
  va_end(rest);
  return result;
}

EXPORTED int execlp(const char* file, const char* first, ...) {
  va_list rest;
  va_start(rest, first);
  const int result = exec_list(next()->execvpe, file, first, rest, 0);
  va_end(rest);
  return result;
}

EXPORTED int execle(const char* file, const char* first, ...) {
  va_list rest;
  va_start(rest, first);
  const int result = exec_list(next()->execve, file, first, rest, 1);
  va_end(rest);
  return result;
}

/* --- through the shell --- */

static size_t size_in_quotes(const char* text) {
  return strlen(text) * strlen("'\\''") + strlen("''");
}

/* Returns the end of what it wrote. */
static char* write_in_quotes(char* end, const char* text) {
  end = stpcpy(end, "'");
  for (; *text; text++) end = *text == '\'' ? stpcpy(end, "'\\''") : mempcpy(end, text, 1);
  return stpcpy(end, "'");
}

/* These functions take no environment, and other threads use that of the process. So the shell exports what is missing,
   and becomes a second shell, which has this library. Returns a new command for free(); null if nothing is missing. */
static char* with_exports(const char* command) {
  char* const* environment = environ;
  char* room[room_to_restore(environment)];
  char* const* added = restore_variables(environment, room).added;
  if (!command || !added) return nullptr;
  size_t size = sizeof "exec /bin/sh -c  sh" + size_in_quotes(command);
  for (char* const* each = added; *each; each++) size += strlen("export ; ") + size_in_quotes(*each);
  char* const whole = malloc(size);
  if (!whole) return nullptr;
  char* end = whole;
  for (char* const* each = added; *each; each++) end = stpcpy(write_in_quotes(stpcpy(end, "export "), *each), "; ");
  stpcpy(write_in_quotes(stpcpy(end, "exec /bin/sh -c "), command), " sh");
  return whole;
}

EXPORTED int system(const char* command) {
  char* const whole = with_exports(command);
  const int result = next()->system(whole ? whole : command);
  free(whole);
  return result;
}

EXPORTED FILE* popen(const char* command, const char* mode) {
  char* const whole = with_exports(command);
  FILE* const stream = next()->popen(whole ? whole : command, mode);
  free(whole);
  return stream;
}
