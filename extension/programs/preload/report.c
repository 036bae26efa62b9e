#include "extension/programs/preload/report.h"

#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "codec/base/log/journal.h"
#include "codec/base/text/utf8_character.h"

/* Without a limit, a program with a file for each customer would flood standard error. */
enum { kMaxReportedFiles = 8 };

uint64_t hash_of(const char* text) {
  uint64_t hash = UINT64_C(14695981039346656037);
  for (; *text; text++) hash = (hash ^ (unsigned char)*text) * UINT64_C(1099511628211);
  return hash;
}

int is_first_report_of(const char* path) {
  static uint64_t reported[kMaxReportedFiles];
  const uint64_t hash = hash_of(path);
  for (int i = 0; i < kMaxReportedFiles; i++) {
    uint64_t found = 0;
    if (__atomic_compare_exchange_n(&reported[i], &found, hash, 0, __ATOMIC_RELAXED, __ATOMIC_RELAXED))
      return 1;
    if (found == hash) return 0;
  }
  return 0;
}

/* Like base::one_line. Returns the new end of the line, which grows by at most three bytes for each byte of `text`. */
static char* append_printable(char* end, const char* text) {
  const char* const text_end = text + strlen(text);
  while (text < text_end) {
    const size_t length = printable_character_length(text, text_end - text);
    end = length ? mempcpy(end, text, length) : stpcpy(end, substitute_for_byte(*text));
    text += length ? length : 1;
  }
  return end;
}

void report(const char* what, const char* format, ...) {
  static uint64_t previous;
  char reason[kMessageBytes];
  va_list arguments;
  va_start(arguments, format);
  vsnprintf(reason, sizeof reason, format, arguments);
  va_end(arguments);
  const uint64_t hash = hash_of(reason);
  if (__atomic_exchange_n(&previous, hash, __ATOMIC_RELAXED) == hash) return;
  /* dprintf() would allocate memory and take a lock. */
  char line[3 * kMessageBytes + 128];
  const char* prefix = journal_prefix(strcmp(what, "warning") == 0 ? LOG_WARNING : LOG_ERR);
  snprintf(line, sizeof line, "%sdqlite-run: %.64s in process %d: ", prefix, what, (int)getpid());
  char* end = append_printable(line + strlen(line), reason);
  *end++ = '\n';
  (void)!write(STDERR_FILENO, line, end - line);
}

/* The extension looks up these two by name (vfs/os/launcher.h). */

EXPORTED void dqlite_run_report(const char* message) {
  report("warning", "%s", message);
}

EXPORTED void dqlite_run_report_failed_open(const char* message) {
  report("cannot open a database", "%s", message);
}
