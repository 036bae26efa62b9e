// LeaderPolicy decides when a leader transfers leadership to a better member. It has no clock, no lock and no thread.
//
// A *candidate* is a voter that has said without a pause for `candidate_wait` that it is ready to lead.
// The rules, in their order:
//   1. leadership was transferred to this node within `leader_cooldown`: it stays, because an operator may want it
//      here, and the former leader may be about to stop [G51]
//   2. a candidate has a lower weight than this node, or this node is to become a replica or has a slow disk: the one
//      with the lowest weight leads
//   3. this node has led for `leader_cooldown`, and the candidate of its weight with the most transactions in the last
//      `locality_window` has waited for this node during a tenth of that time: it leads, if it has three times as many
//      transactions as the members that would then be farther from the leader
//   4. a candidate of this node's weight has had nine tenths of the transactions in each of the last 15 checks that saw any: it
//      leads, at any rate of transactions. Checks are counted rather than transactions, because one request may commit many
//
// A member with a slow disk is no candidate.
// Each other transfer lowers the leader's weight, or keeps it and triples the leader's own transactions. So under a steady load
// leadership never returns. Each attempt also doubles the candidate's wait, so that a member that does not take over, or
// that fails whenever it leads, is tried less and less often.
#pragma once

#include <atomic>
#include <map>
#include <optional>
#include <string>
#include <thread>

#include "codec/base/clock.h"
#include "raft/node.h"
#include "vfs/lock/lock_timings.h"
#include "vfs/sharing/lease_server.h"

namespace dqlite::extension {

struct LeaderChoice {
  raft::Member member;
  std::string reason;  // for the event log
};

class LeaderPolicy {
 public:
  explicit LeaderPolicy(const vfs::LockTimings& timings) : timings_(timings) {}

  // Called about once a second. Returns the member to which the caller should now transfer leadership.
  std::optional<LeaderChoice> next(const raft::NodeStatus& status, const vfs::CommitCounts& counts,
                                   Deadline now);

 private:
  struct Peer {
    std::optional<Deadline> ready_since;
    std::optional<Clock::duration>
        round_trip;          // the shortest in this window, because load lengthens the others
    Clock::duration wait{};  // replaces `candidate_wait` after an attempt
    Deadline attempted_at;
    int dominant_checks = 0;  // in a row, for rule 4
  };

  void observe(const raft::NodeStatus& status, const vfs::CommitCounts& counts, Deadline now);
  void count_dominant_checks(const vfs::CommitCounts& counts);
  void begin_window(const vfs::CommitCounts& counts, Deadline now);
  [[nodiscard]] Clock::duration wait_of(const Peer& peer, Deadline now) const;
  [[nodiscard]] uint64_t commits_of(raft::NodeId id, const vfs::CommitCounts& counts) const;
  [[nodiscard]] bool is_main_writer(raft::NodeId id) const;
  [[nodiscard]] const raft::MemberStatus* best_candidate(const raft::NodeStatus& status,
                                                         const vfs::CommitCounts& counts, Deadline now) const;
  [[nodiscard]] bool gains_from_leading(raft::NodeId id, const vfs::CommitCounts& counts, Deadline now) const;

  const vfs::LockTimings& timings_;
  raft::Term term_ = 0;
  Deadline term_began_;
  Deadline window_began_;
  vfs::CommitCounts counts_before_;  // when the window began
  vfs::CommitCounts last_counts_;    // at the previous check
  std::map<raft::NodeId, Peer> peers_;
};

// Makes the leadership transfers that LeaderPolicy chooses, between transactions so that none fails.
//
// A transfer runs on a thread of its own, `dqlite-transfer`, because it waits for writers. One thread at a time calls the
// methods.
class LeaderBalancer {
 public:
  LeaderBalancer(raft::Node& consensus, vfs::LeaseServer& lease_server)
      : consensus_(consensus), lease_server_(lease_server), timings_(lease_server.node().timings()) {}
  ~LeaderBalancer() { join(); }
  LeaderBalancer(const LeaderBalancer&) = delete;
  LeaderBalancer& operator=(const LeaderBalancer&) = delete;

  // Called about once a second. Never waits. Throws if there is no memory or no thread.
  void check(const raft::NodeStatus& status);
  // Waits for the end of a transfer, which takes at most twice `transfer_timeout`.
  void join();

 private:
  Status transfer(raft::NodeId target, raft::Term term);

  raft::Node& consensus_;
  vfs::LeaseServer& lease_server_;
  const vfs::LockTimings& timings_;
  LeaderPolicy policy_{timings_};
  std::atomic<bool> has_finished_{false};  // the thread
  std::thread thread_;
};

}  // namespace dqlite::extension
