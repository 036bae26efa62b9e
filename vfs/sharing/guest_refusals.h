// Remembers that the host had to refuse a guest for lack of memory, threads or descriptors. Any thread.
#pragma once

#include <chrono>
#include <string>

#include "codec/base/clock.h"
#include "codec/base/threads/mutex.h"

namespace dqlite::vfs {

class GuestRefusals {
 public:
  // A refusal is forgotten after this time, because the shortage may have ended without a guest to show it.
  static constexpr std::chrono::seconds kExpiry{5};
  // Refusals that span less time may come from a passing peak.
  static constexpr std::chrono::seconds kLasting{1};

  void note_refusal(const std::string& cause, Deadline now) {
    MutexLock lock(mutex_);
    if (!is_current(now)) first_ = now;
    last_ = now;
    cause_ = cause;
  }
  void note_success() {
    MutexLock lock(mutex_);
    last_ = Deadline::min();
  }

  // Returns the cause of the last refusal; empty if it has expired or a guest was served since.
  [[nodiscard]] std::string cause(Deadline now) {
    MutexLock lock(mutex_);
    return is_current(now) ? cause_ : "";
  }
  [[nodiscard]] bool are_lasting(Deadline now) {
    MutexLock lock(mutex_);
    return is_current(now) && last_ >= first_ + kLasting;
  }

 private:
  [[nodiscard]] bool is_current(Deadline now) const DQLITE_REQUIRES(mutex_) { return now < last_ + kExpiry; }

  Mutex mutex_;
  std::string cause_ DQLITE_GUARDED_BY(mutex_);
  Deadline first_ DQLITE_GUARDED_BY(mutex_);
  Deadline last_ DQLITE_GUARDED_BY(mutex_) = Deadline::min();
};

}  // namespace dqlite::vfs
