// Decides when a proposal is overdue: when it has taken several times as long as recent commits did.
//
// An overdue proposal may never be committed, so no writer builds on it. Otherwise a statement could report a
// constraint violation for a row that is then lost [B15]. Guarded by the Committer's mutex.
#pragma once

#include <algorithm>

#include "codec/base/clock.h"

namespace dqlite::vfs {

class CommitTimer {
 public:
  // `shortest`: no younger proposal is overdue, however fast commits are.
  explicit CommitTimer(Clock::duration shortest) : shortest_(shortest) {}

  // Returns the age from which a proposal is overdue.
  [[nodiscard]] Clock::duration limit() const { return std::max(shortest_, kFactor * average_); }
  // Notes the time from a proposal to its commit. One slow commit raises the limit by less than half.
  void committed(Clock::duration time) { average_ += (std::min(time, limit()) - average_) / kWeight; }

 private:
  static constexpr int kFactor = 4;
  static constexpr int kWeight = 8;  // of the moving average

  const Clock::duration shortest_;
  Clock::duration average_{0};
};

}  // namespace dqlite::vfs
