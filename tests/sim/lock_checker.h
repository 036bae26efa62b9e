// Checks what the locks of `dqlite-run --single` promise (raft/locks/README.md), over all nodes and launchers.
//
//   fence         no committed entry of a run follows a later grant or release of its lock
//   start         a program starts only after its node has applied the grant, and so all that its predecessor committed
//   one run       an epoch serves one run
//   no overlap    two programs of one name run at once only if the launcher of the older one is paused or was killed
#pragma once

#include <map>
#include <string>
#include <unordered_map>

#include "raft/core/configuration.h"
#include "tests/sim/invariant_checker.h"

namespace dqlite::raft::sim {

class LockChecker {
 public:
  LockChecker(InvariantChecker& checker, const Timeline& timeline, Counters& counters)
      : checker_(checker), timeline_(timeline), counters_(counters) {}

  // --- entries ---
  void proposed(uint64_t write, const codec::Fence& fence);
  void applied(const Entry& entry);
  // Returns how many configuration entries have changed neither the members nor the feature level.
  [[nodiscard]] uint64_t lock_entries() const { return lock_entries_; }

  // --- programs ---
  void started(const std::string& name, const codec::Fence& fence, Index applied_index);
  void ended(const codec::Fence& fence) { running_.erase(fence.epoch); }
  // Allows a successor to start before `until` although this run has not ended.
  void set_unsupervised(const codec::Fence& fence, Micros until);
  // A leader whose clock jumps ends a period early, which no margin covers.
  void clock_jumped() { jumped_at_ = timeline_.now(); }

 private:
  struct Grant {
    HeldLock lock;
    bool has_served = false;
  };
  struct Run {
    HeldLock lock;
    Micros unsupervised_until = 0;
  };

  void configure(const Entry& entry);
  void check_overlap(const Run& older, const Run& newer);

  InvariantChecker& checker_;
  const Timeline& timeline_;
  Counters& counters_;
  Index applied_ = 0;                                  // by any node
  Configuration configuration_;                        // at `applied_`
  std::unordered_map<uint64_t, codec::Fence> fences_;  // by write
  std::map<Index, Grant> grants_;                      // by epoch
  std::map<Index, Run> running_;                       // by epoch
  uint64_t lock_entries_ = 0;
  Micros jumped_at_ = 0;
};

}  // namespace dqlite::raft::sim
