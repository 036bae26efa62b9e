#include "extension/programs/common/binaries/program_file.h"

#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

/* As in Linux. */
enum { kMostInterpreters = 4, kFirstLineBytes = 256 };

/* `length` is that of `folder`, and may be 0. */
static int is_executable_in(const char* folder, size_t length, const char* name, char* file) {
  if (length + strlen(name) + sizeof "/" > PATH_MAX) return 0;
  stpcpy(stpcpy(mempcpy(file, folder, length), length ? "/" : ""), name);
  struct stat found;
  return stat(file, &found) == 0 && S_ISREG(found.st_mode) && access(file, X_OK) == 0;
}

int find_command(const char* command, enum Lookup lookup, char* file) {
  if (lookup == kAsGiven || strchr(command, '/')) return is_executable_in("", 0, command, file);
  const char* folder = getenv("PATH");
  if (!folder) folder = "/usr/local/bin:/usr/bin:/bin";
  for (;; folder += strcspn(folder, ":") + 1) {
    const size_t length = strcspn(folder, ":");
    if (is_executable_in(length ? folder : ".", length ? length : 1, command, file)) return 1;
    if (!folder[length]) return 0;
  }
}

/* Returns 1 if the file is a script. */
static int read_first_line(const char* file, char* line) {
  const int descriptor = openat(AT_FDCWD, file, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
  if (descriptor < 0) return 0;
  const ssize_t size = read(descriptor, line, kFirstLineBytes);
  close(descriptor);
  line[size > 0 ? size : 0] = 0;
  line[strcspn(line, "\n")] = 0;
  return strncmp(line, "#!", 2) == 0;
}

int follow_interpreters(char* file, enum Interpreter wanted) {
  char line[kFirstLineBytes + 1];
  for (int i = 0; i < kMostInterpreters && read_first_line(file, line); i++) {
    char* rest = nullptr;
    const char* word = strtok_r(line + 2, " \t\r", &rest);
    const char* name = word ? strrchr(word, '/') : nullptr;
    const int skips_env = wanted == kProgramOfEnv && name && strcmp(name, "/env") == 0;
    while (skips_env && (word = strtok_r(nullptr, " \t\r", &rest)) && (*word == '-' || strchr(word, '='))) {
    }
    if (!word) break;
    if (!find_command(word, skips_env ? kInPath : kAsGiven, file)) return 0;
  }
  return 1;
}

int is_privileged(const char* file) {
  struct stat found;
  if (stat(file, &found) != 0) return 0;
  return ((found.st_mode & S_ISUID) && found.st_uid != getuid()) ||
         ((found.st_mode & S_ISGID) && found.st_gid != getgid()) ||
         (getuid() != 0 && getxattr(file, "security.capability", nullptr, 0) > 0);
}
