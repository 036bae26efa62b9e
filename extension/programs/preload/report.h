/* The messages of dqlite-preload.so, on standard error. Any thread, also between vfork() and exec(). */
#ifndef DQLITE_LAUNCHER_REPORT_H
#define DQLITE_LAUNCHER_REPORT_H

#include <stdint.h>

#define EXPORTED __attribute__((visibility("default")))

enum { kMessageBytes = 1024 };

/* Prints what happened and why, unless the previous message had the same reason: a server may fail in each request. */
void report(const char* what, const char* format, ...) __attribute__((format(printf, 2, 3)));
/* Returns 1 once for each of the first few paths. */
int is_first_report_of(const char* path);
/* FNV-1a. Comparing hashes needs no lock, which a forked child could inherit. */
uint64_t hash_of(const char* text);

#endif
