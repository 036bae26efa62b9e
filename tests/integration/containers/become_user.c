/* An entry point that gives /var/lib/app to user 1000 without its contents, and runs its arguments as that user. Built for musl, it
   takes the place of Alpine's shell and su-exec. */
#define _GNU_SOURCE
#include <grp.h>
#include <stdio.h>
#include <unistd.h>

enum { kUser = 1000 };

int main(int count, char** arguments) {
  if (count > 1 && chown("/var/lib/app", kUser, kUser) == 0 && setgroups(0, NULL) == 0 && setgid(kUser) == 0 && setuid(kUser) == 0)
    execvp(arguments[1], arguments + 1);
  perror("become_user");
  return 1;
}
