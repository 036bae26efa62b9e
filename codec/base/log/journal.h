/* Recognizes a stream that leads to systemd's journal. The journal takes the priority of a line from a prefix such as "<4>",
 * and gives all other lines the priority "info" (sd-daemon(3)).
 *
 * This is also C, for dqlite-preload.so. Both functions read the environment, and allocate no memory. */
#pragma once

#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <syslog.h>
#include <unistd.h>

/* True if JOURNAL_STREAM names the file of `descriptor`. A child with redirected streams inherits the variable, too. */
static inline bool is_journal(int descriptor) {
  const char* journal = getenv("JOURNAL_STREAM");
  struct stat found;
  if (!journal || fstat(descriptor, &found) != 0) return false;

  const unsigned long long device = found.st_dev;
  const unsigned long long inode = found.st_ino;
  char identity[48];
  snprintf(identity, sizeof identity, "%llu:%llu", device, inode);
  return strcmp(identity, journal) == 0;
}

/* Returns the beginning of a line on standard error. `priority` is LOG_ERR or LOG_WARNING. */
static inline const char* journal_prefix(int priority) {
  if (!is_journal(STDERR_FILENO)) return "";
  return priority == LOG_ERR ? "<3>" : "<4>";
}
