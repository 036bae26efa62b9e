// State of the node that application threads can read, and wait for, without the loop.
//
// The numbers are atomics, each written by one thread. A waiter registers before it checks its condition, and
// a writer checks for waiters after it wrote. So no change is missed, and a change that no thread waits for
// takes no lock.
#pragma once

#include <atomic>
#include <functional>
#include <string>

#include "codec/base/clock.h"
#include "codec/base/threads/mutex.h"
#include "raft/node.h"
#include "raft/pipeline/current_fences.h"
#include "raft/pipeline/releases.h"

namespace dqlite::raft {

class SharedNodeState {
 public:
  std::atomic<NodeState> node_state{NodeState::kNew};
  std::atomic<Index> commit{0};
  std::atomic<Index> durable{0};  // min(durable, committed)
  std::atomic<Index> applied{0};  // written by the applier
  // Value of `applied` at which the applier wakes the loop. The loop writes this and then reads `applied`;
  // the applier writes `applied` and then reads this. So at least one of them sees what the other wrote.
  std::atomic<Index> report_at{0};
  std::atomic<bool> caught_up{false};
  std::atomic<bool> is_spare{false};
  std::atomic<Index> admitted_at{0};            // see Node::replays_history
  std::atomic<bool> has_its_role{false};        // a voter, or a member that is not to become one
  std::atomic<Fitness> fitness{Fitness::kFit};  // written by Node::set_fitness
  std::atomic<bool> is_short_of_space{false};   // written by Node::set_short_of_space
  // Written by Node::set_awaits_second_voter.
  std::atomic<bool> awaits_second_voter{false};
  std::atomic<NodeId> leader{0};
  std::atomic<Term> leader_term{0};  // 0: no leader is known
  std::atomic<uint64_t> messages_sent{0};
  CurrentFences fences;
  Releases releases;
  codec::ReadLease* read_lease = &own_read_lease_;  // replaced only before the threads start

  // Wakes the waiters. Called after one of the atomics has changed.
  void changed();
  // Waits until `condition` holds, or the node has failed or stopped. Returns kTimeout, with `what` in its
  // message, if the deadline comes first. `condition` reads only the atomics.
  Status wait(const std::function<bool()>& condition, Deadline deadline, const std::string& what);

  // Called when the node fails or stops, for good. Every waiter gets `reason`.
  void end(NodeState node_state, const Status& reason);
  // Ok, or the reason given to `end`.
  [[nodiscard]] Status ended() const;

  // Message about what is in the way just now; empty: nothing.
  void set_warning(const std::string& warning);
  [[nodiscard]] std::string warning() const;

  void set_details(const NodeStatus& details);
  // Returns the details with the current NodeState. A node counts as follower once they name its leader.
  [[nodiscard]] NodeStatus details() const;

 private:
  codec::ReadLease own_read_lease_;
  mutable Mutex mutex_;
  Condition condition_;
  std::atomic<int> waiters_{0};
  Status ended_ DQLITE_GUARDED_BY(mutex_);
  std::string warning_ DQLITE_GUARDED_BY(mutex_);
  NodeStatus details_ DQLITE_GUARDED_BY(mutex_);
  Deadline details_at_ DQLITE_GUARDED_BY(mutex_) = Clock::now();
};

}  // namespace dqlite::raft
