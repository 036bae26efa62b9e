// The first moment of a term or of a host, which belongs to the transactions that the loss of the last leader
// or host has cut off. Their pages fit only as long as no other transaction is committed. They may stand on
// each other, and arrive in any order. Any thread; no locks.
#pragma once

#include <atomic>
#include <chrono>

#include "codec/base/clock.h"
#include "vfs/lock/lock_timings.h"

namespace dqlite::vfs {

class FailoverGrace {
 public:
  explicit FailoverGrace(const LockTimings& timings) : timings_(timings) {}

  void begin() { since_ = Clock::now(); }
  void prolong() {
    if (lasts()) begin();
  }
  [[nodiscard]] bool lasts() {
    Deadline since = since_;
    if (since == Deadline::min()) return false;
    if (Clock::now() < since + timings_.grace_period.load()) return true;
    return !since_.compare_exchange_strong(since, Deadline::min()) && since != Deadline::min();
  }

 private:
  const LockTimings& timings_;
  std::atomic<Deadline> since_{Deadline::min()};  // min: it is over
};

}  // namespace dqlite::vfs
