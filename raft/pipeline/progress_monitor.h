// Measures whether a member keeps up: how long known entries have waited to be applied, and how long its log
// writer and its applier have finished nothing although they have work. Decides whether it should let others lead.
//
// There is no clock: all times are in ticks, so a pause of the whole process does not count. Loop thread.
#pragma once

#include <deque>

#include "raft/core/types.h"
#include "raft/node.h"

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

// Notices a disk that keeps storing entries more than a tick after the other members have committed them. A member applies
// only what its own disk has, so such a leader delays every commit.
class SlowDiskMonitor {
 public:
  explicit SlowDiskMonitor(int election_ticks) : election_ticks_(static_cast<uint64_t>(election_ticks)) {}

  void tick(Index commit, Index durable);
  [[nodiscard]] bool is_slow() const;

 private:
  const uint64_t election_ticks_;
  uint64_t now_ = 0;
  Index commit_ = 0;  // at the previous tick
  uint64_t commit_rose_at_ = 0;
  int late_count_ = 0;       // rises with each commit that is stored late, and falls with each other one
  uint64_t late_since_ = 0;  // when `late_count_` was last 0
};

// Leaves it to others to lead while this member has corrupt data, is unfit, or has long been short of disk
// space. Its entries are sound, as it replicates only what it can read, so this is only about which member
// serves best. A cluster whose voters all have corrupt data continues after a while [B9].
class FitnessMonitor {
 public:
  struct Sample {
    Fitness fitness = Fitness::kFit;  // as the state machine reports it
    uint64_t apply_stall_ticks = 0;
    bool is_disk_full = false;
    bool is_long_short_of_space = false;
    bool is_corrupt = false;
    bool has_other_voters = true;
    bool hears_leader = true;
  };

  explicit FitnessMonitor(int election_ticks) : election_ticks_(election_ticks) {}

  void tick(const Sample& sample);
  [[nodiscard]] bool may_campaign() const;
  // Called on a leader after `tick`. True if it must try to hand over now, which counts as an attempt.
  bool begin_hand_over();
  // Lets the next attempt come soon, because a refused transfer asked no member and kept nobody from writing.
  void hand_over_refused();
  // True if this member could not commit as the leader at present.
  [[nodiscard]] bool is_blocked() const { return blocked_ticks_ != 0; }
  // True if it has been blocked for so long that a leader tells its followers.
  [[nodiscard]] bool is_long_blocked() const;

 private:
  const int election_ticks_;
  bool gives_way_ = false;
  int unfit_ticks_ = 0;    // for which this member could not have committed as the leader
  int blocked_ticks_ = 0;  // as `unfit_ticks_`, but also while it waits (Fitness::kWaiting)
  int unled_ticks_ = 0;    // without a leader, while others should lead
  int retry_ticks_ = 0;    // until the next attempt to hand over
};

}  // namespace dqlite::raft
