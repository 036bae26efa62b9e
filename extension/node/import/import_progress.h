// How far an import has come. Any thread.
//
// A large file is read several times, and SQLite's integrity check has no callback. So the bytes are not reported by those
// steps, but observed: the kernel counts the reads of the importing thread, and the Raft log grows by the replicated pages.
#pragma once

#include <sys/types.h>

#include <string>

#include "codec/base/clock.h"
#include "codec/base/threads/mutex.h"

namespace dqlite::extension {

class ImportProgress {
 public:
  static constexpr std::chrono::seconds kPrintInterval{2};

  // If `prints` is true, the count of databases also goes to the standard error of dqlite-run.
  explicit ImportProgress(bool prints) : prints_(prints) {}

  // Called when an import of files with `total_bytes` begins. `log_bytes` is all that the Raft log has received so far.
  void begin(uint64_t total_bytes, uint64_t log_bytes);
  // Called by the thread that works on the next file. `verb` is in the past tense, such as "checked".
  void set(const char* verb, size_t done, size_t total);
  // Returns a text such as "imported 0 of 1 databases (400 MB): 812 MB read, 120 MB replicated".
  [[nodiscard]] std::string text(uint64_t log_bytes);

 private:
  void count_reads() DQLITE_REQUIRES(mutex_);

  const bool prints_;
  Mutex mutex_;
  std::string text_ DQLITE_GUARDED_BY(mutex_);
  Deadline printed_at_ DQLITE_GUARDED_BY(mutex_) = Clock::now();
  uint64_t total_bytes_ DQLITE_GUARDED_BY(mutex_) = 0;
  uint64_t first_log_bytes_ DQLITE_GUARDED_BY(mutex_) = 0;
  uint64_t read_bytes_ DQLITE_GUARDED_BY(mutex_) = 0;
  pid_t thread_ DQLITE_GUARDED_BY(mutex_) = 0;  // the last caller of `set`
  uint64_t thread_bytes_ DQLITE_GUARDED_BY(mutex_) =
      0;  // the kernel's count for `thread_`, when it was last examined
};

}  // namespace dqlite::extension
