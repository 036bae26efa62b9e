// Measures whether a member keeps up: how long known entries have waited to be applied, and how long its log
// writer and its applier have finished nothing although they have work.
//
// It has no clock: all times are in ticks, so a pause of the whole process does not count. Loop thread.
#pragma once

#include <deque>

#include "raft/core/types.h"

namespace dqlite::raft {

class ProgressMonitor {
 public:
  struct Sample {
    Index known = 0;       // newest entry that is in this member's log, or that its leader has committed
    Index applicable = 0;  // newest entry that the applier was given
    Index applied = 0;
    bool is_writing = false;     // the log writer has work
    uint64_t written_token = 0;  // rises with each write that it finishes
  };

  void tick(const Sample& sample);

  // Age of the oldest known entry that is not applied; 0 if there is none.
  [[nodiscard]] uint64_t behind_ticks() const { return backlog_.empty() ? 0 : now_ - backlog_.front().tick; }
  [[nodiscard]] uint64_t log_stall_ticks() const { return log_stall_ticks_; }
  [[nodiscard]] uint64_t apply_stall_ticks() const { return apply_stall_ticks_; }

 private:
  // Entries from `first` to `last` became known at `tick`.
  struct Arrival {
    Index first = 0;
    Index last = 0;
    uint64_t tick = 0;
  };

  void update_backlog(const Sample& sample);

  uint64_t now_ = 0;
  Sample previous_;
  std::deque<Arrival> backlog_;  // the oldest comes first
  uint64_t log_stall_ticks_ = 0;
  uint64_t apply_stall_ticks_ = 0;
};

}  // namespace dqlite::raft
