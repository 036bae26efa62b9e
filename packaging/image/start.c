/* The static program that the container image has as bin/dqlite-run and bin/dqlite-ctl. It becomes the command of the same name:
   the one in lib if the image has a suitable glibc, and otherwise the one in libexec, which uses the glibc in lib/dqlite-glibc.

   The image's glibc is preferred, because the image's SQLite, name services and preloaded libraries may need it. The command
   gets the same arguments, environment, descriptors and process ID. One thread. */
#define _GNU_SOURCE
#include <errno.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/wait.h>
#include <unistd.h>

#include "hidden_preload.h"

enum { kCannotRun = 126 };

static _Noreturn void become_check(char* path) {
  char* const arguments[] = {path, NULL};
  char* const environment[] = {NULL};

  /* The complaints of an old dynamic linker are expected. */
  close(STDOUT_FILENO);
  close(STDERR_FILENO);
  execve(path, arguments, environment);
  _exit(kCannotRun);
}

/* Only a trial tells: the dynamic linker may be too old, or be musl's under the name of glibc's. */
static int has_suitable_glibc(const char* prefix) {
  char path[PATH_MAX + sizeof "/libexec/dqlite-check-glibc"];
  snprintf(path, sizeof path, "%s/libexec/dqlite-check-glibc", prefix);

  /* If the caller ignores SIGCHLD, the child's status would be lost. */
  const sighandler_t previous = signal(SIGCHLD, SIG_DFL);
  const pid_t child = fork();
  if (child == 0) become_check(path);

  int status = 0;
  const int has_passed = child > 0 && waitpid(child, &status, 0) == child && status == 0;
  signal(SIGCHLD, previous);
  return has_passed;
}

static void hide_preload(void) {
  const char* libraries = getenv("LD_PRELOAD");
  if (libraries && setenv(HIDDEN_PRELOAD, libraries, 1) == 0) unsetenv("LD_PRELOAD");
}

int main(int count, char** arguments) {
  (void)count;

  char prefix[PATH_MAX];
  if (!realpath("/proc/self/exe", prefix) && !realpath((const char*)getauxval(AT_EXECFN), prefix)) {
    fprintf(stderr, COMMAND ": cannot find its own file: %s; mount /proc\n", strerror(errno));
    return kCannotRun;
  }

  /* Removes /bin/COMMAND. */
  for (int i = 0; i < 2 && strchr(prefix, '/'); i++) *strrchr(prefix, '/') = 0;

  const char* folder = "lib";
  if (!has_suitable_glibc(prefix)) {
    folder = "libexec/" COMMAND;
    hide_preload();
  }

  char command[PATH_MAX + sizeof "/libexec/" COMMAND "/" COMMAND];
  snprintf(command, sizeof command, "%s/%s/" COMMAND, prefix, folder);
  execv(command, arguments);

  fprintf(stderr, COMMAND ": cannot run %s: %s; copy all of /usr/local from the image sqlite-quorum to /usr/local\n", command,
          strerror(errno));
  return kCannotRun;
}
