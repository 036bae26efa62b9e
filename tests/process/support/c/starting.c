/* Empties its environment, as a server does for its workers, and runs a shell command with the function that is named. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

int main(int count, char** words) {
  if (count != 3) return 2;
  const char* function = words[1];
  char* command = words[2];
  char* arguments[] = {"sh", "-c", command, NULL};
  char* own[] = {"OWN=1", "LD_PRELOAD=libm.so.6", NULL};
  clearenv();
  for (char** each = own; *each; each++) putenv(*each);
  pid_t child = 0;
#define IS(name) (strcmp(function, name) == 0)
  if (IS("execve")) execve("/bin/sh", arguments, own);
  if (IS("execv")) execv("/bin/sh", arguments);
  if (IS("execvp")) execvp("sh", arguments);
  if (IS("execvpe")) execvpe("sh", arguments, own);
  if (IS("execl")) execl("/bin/sh", "sh", "-c", command, (char*)NULL);
  if (IS("execlp")) execlp("sh", "sh", "-c", command, (char*)NULL);
  if (IS("execle")) execle("/bin/sh", "sh", "-c", command, (char*)NULL, own);
  if (IS("fexecve")) fexecve(open("/bin/sh", O_RDONLY), arguments, own);
  if (IS("execveat")) execveat(AT_FDCWD, "/bin/sh", arguments, own, 0);
  if (IS("posix_spawn")) return posix_spawn(&child, "/bin/sh", NULL, NULL, arguments, own) || wait(NULL) != child;
  if (IS("posix_spawnp")) return posix_spawnp(&child, "sh", NULL, NULL, arguments, own) || wait(NULL) != child;
  if (IS("system")) return system(command) != 0;
  if (IS("popen")) return pclose(popen(command, "w")) != 0;
  return 1;
}
