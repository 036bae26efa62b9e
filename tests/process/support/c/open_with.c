/* Opens a file for reading with the named function of the C library, prints a line, and waits for the end of its input.

     open_with FUNCTION DIRECTORY NAME */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

static int open_with(const char* name, int directory, const char* file) {
  void* function = dlsym(RTLD_DEFAULT, name);
  if (strstr(name, "openat")) return ((int (*)(int, const char*, int))function)(directory, file, O_RDONLY) >= 0;

  if (fchdir(directory) != 0) return 0;
  if (strstr(name, "freopen")) return ((FILE * (*)(const char*, const char*, FILE*)) function)(file, "r", stderr) != NULL;
  if (strstr(name, "fopen")) return ((FILE * (*)(const char*, const char*)) function)(file, "r+b") != NULL;
  return ((int (*)(const char*, int))function)(file, O_RDONLY | O_NOFOLLOW | O_CLOEXEC) >= 0;
}

int main(int count, char** words) {
  if (count != 4 || !open_with(words[1], open(words[2], O_PATH), words[3])) return 1;
  puts("opened");
  fflush(stdout);
  while (getchar() != EOF) {
  }
  return 0;
}
