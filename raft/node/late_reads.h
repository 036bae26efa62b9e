// Decides whether a load balancer should avoid a follower because its fresh reads wait, as they do while a large transaction arrives.
//
// Pure: the caller passes the time. Any thread.
#pragma once

#include <atomic>
#include <chrono>

#include "codec/base/clock.h"

namespace dqlite::raft {

class LateReads {
 public:
  // With less, a short stall of a disk would take the node out of the balancer.
  static constexpr std::chrono::seconds kLateAfter{2};
  // A balancer that has taken all reads away must not return them at once.
  static constexpr std::chrono::seconds kMemory{5};

  // Called again and again while a read barrier waits, and a leader is known.
  void note_wait(Deadline began_at, Deadline now) {
    if (now >= began_at + kLateAfter) late_until_ = now + kMemory;
  }
  // Called when a barrier has succeeded, or a read lease has made it unnecessary.
  void note_success() {
    if (late_until_.load() != Deadline()) late_until_ = Deadline();
  }
  [[nodiscard]] bool are_late(Deadline now) const { return now < late_until_.load(); }

 private:
  std::atomic<Deadline> late_until_{};
};

}  // namespace dqlite::raft
