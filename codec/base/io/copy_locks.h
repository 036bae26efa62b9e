/* The byte locks by which a program that reads a database file directly, as a copier does, keeps checkpoints from changing it.
 * They are locks of open file descriptions, so they end with the program's descriptor, and no other close releases them.
 *
 * - The program read-locks the byte that stands for the time of its open, and then waits while a checkpoint is running.
 * - A checkpoint write-locks kCheckpointByte until it ends, and then looks for such read locks.
 *
 * So at least one of the two notices the other. A node ignores the present copies by looking only at the bytes of later times.
 *
 * This is also C, for dqlite-preload.so. Both sides may be of different releases, so the numbers cannot change. */
#pragma once

#include <stdint.h>

/* SQLite locks no byte this high. */
static const int64_t kCheckpointByte = INT64_C(1) << 40;
static const int64_t kEndOfCopyBytes = INT64_C(1) << 62;

/* Returns the byte for an open at this time of CLOCK_MONOTONIC. */
static inline int64_t copy_byte_at(int64_t microseconds) {
  return kCheckpointByte + 1 + microseconds;
}
