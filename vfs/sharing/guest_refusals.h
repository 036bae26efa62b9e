// Remembers that the host had to refuse a guest for lack of memory, threads or descriptors. Any thread.
#pragma once

#include <chrono>
#include <mutex>
#include <string>

#include "codec/base/clock.h"

namespace dqlite::vfs {

class GuestRefusals {
 public:
  // A refusal is forgotten after this time, because the shortage may have ended without a guest to show it.
  static constexpr std::chrono::seconds kExpiry{5};
  // Refusals that span less time may come from a passing peak.
  static constexpr std::chrono::seconds kLasting{1};

  void note_refusal(const std::string& cause, Deadline now) {
    std::lock_guard lock(mutex_);
    if (!is_current(now)) first_ = now;
    last_ = now;
    cause_ = cause;
  }
  void note_success() {
    std::lock_guard lock(mutex_);
    cause_.clear();
  }

  // Returns the cause of the last refusal; empty if it has expired or a guest was served since.
  [[nodiscard]] std::string cause(Deadline now) {
    std::lock_guard lock(mutex_);
    return is_current(now) ? cause_ : "";
  }
  [[nodiscard]] bool are_lasting(Deadline now) {
    std::lock_guard lock(mutex_);
    return is_current(now) && last_ >= first_ + kLasting;
  }

 private:
  [[nodiscard]] bool is_current(Deadline now) const { return !cause_.empty() && now < last_ + kExpiry; }

  std::mutex mutex_;  // guards what follows
  std::string cause_;
  Deadline first_;
  Deadline last_;
};

}  // namespace dqlite::vfs
