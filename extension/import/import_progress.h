// How far an import has come. Any thread.
#pragma once

#include <string>

#include "codec/base/clock.h"
#include "codec/base/mutex.h"

namespace dqlite::extension {

class ImportProgress {
 public:
  static constexpr std::chrono::seconds kPrintInterval{2};

  // If `prints` is true, the progress also goes to the standard error of dqlite-run.
  explicit ImportProgress(bool prints) : prints_(prints) {}

  // `verb` is in the past tense, such as "checked".
  void set(const char* verb, size_t done, size_t total);
  [[nodiscard]] std::string text();

 private:
  const bool prints_;
  Mutex mutex_;
  std::string text_ DQLITE_GUARDED_BY(mutex_);
  Deadline printed_at_ DQLITE_GUARDED_BY(mutex_) = Clock::now();
};

}  // namespace dqlite::extension
