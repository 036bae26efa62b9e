// LeaderPolicy decides when a leader transfers leadership to a better member. It has no clock, no lock and no thread.
//
// A *candidate* is a voter that has said without a pause for `candidate_wait` that it is ready to lead.
// The rules, in their order:
//   1. leadership was transferred to this node within `leader_cooldown`: it stays, because an operator may want it
//      here, and the former leader may be about to stop [G51]
//   2. a candidate has a lower weight than this node, or this node is to become a replica or has a slow disk: the one
//      with the lowest weight leads
//   3. a candidate of this node's weight has a burst (burst_meter.h): it leads at once, if its delay is measured and has given it
//      no mark of slowness, and no other voter is less than half as far from this node. The transfer is not made while a
//      remote client is connected, a long transaction is open, or a member runs a release before 0.40.0
//   4. this node has led for `leader_cooldown`, and the candidate of its weight with the most transactions in the last
//      `locality_window` has waited for this node during a tenth of that time: it leads, if it has three times as many
//      transactions as the members that would then be farther from the leader. Unlike rule 3, this also takes
//      leadership from a distant node if two other members share the writes
//   5. a candidate of this node's weight has had nine tenths of the transactions in each of the last 15 checks that saw any: it
//      leads, at any rate of transactions. Checks are counted rather than transactions, because one request may commit many
//
// A member with a slow disk is no candidate. Rules 4 and 5 skip a member with marks of slowness, unless its distance explains them.
// Each other transfer lowers the leader's weight, or keeps it and triples the leader's own transactions. So under a steady load
// leadership never returns. Each attempt also doubles the candidate's wait, so that a member that does not take over, or
// that fails whenever it leads, is tried less and less often.
#pragma once

#include <map>
#include <optional>
#include <string>

#include "codec/base/clock.h"
#include "extension/node/burst_meter.h"
#include "raft/node.h"
#include "vfs/lock/lock_timings.h"
#include "vfs/sharing/lease_server.h"

namespace dqlite::extension {

struct LeaderChoice {
  raft::Member member;
  std::string reason;  // for the event log
  // Set by rule 3 only. The transfer is given up if open transactions take longer, or if a remote client has connected.
  std::optional<Clock::duration> burst_lock_wait{};
};

// What a transfer would interrupt, or would have to wait for.
struct OpenWork {
  bool has_clients = false;         // true if a remote client is connected, whose transaction would fail
  Clock::duration longest_write{};  // see LeaseServer::longest_write
};

class LeaderPolicy {
 public:
  explicit LeaderPolicy(const vfs::LockTimings& timings) : timings_(timings) {}

  // Called about once a second. Returns the member to which the caller should now transfer leadership.
  std::optional<LeaderChoice> next(const raft::NodeStatus& status, const vfs::CommitCounts& counts,
                                   Deadline now);
  // Called for each transaction of a follower. Returns true if the caller should get a new status, and call `follow_burst`. The
  // status of the last check is too old, because the burst's own entries may be the first whose delay is measured.
  bool note_commit(const vfs::FollowerCommit& commit, Deadline now);
  // Returns the member `id` if rule 3 chooses it.
  std::optional<LeaderChoice> follow_burst(raft::NodeId id, const raft::NodeStatus& status,
                                           const OpenWork& work, Deadline now);

 private:
  struct Peer {
    explicit Peer(const vfs::LockTimings& timings) : bursts(timings) {}

    std::optional<Deadline> ready_since;
    // Each is the shortest in its time, because load lengthens the others.
    std::optional<Clock::duration> window_round_trip;
    std::optional<Clock::duration> term_round_trip;
    Clock::duration wait{};  // replaces `candidate_wait` after an attempt
    Deadline attempted_at;
    int dominant_checks = 0;  // in a row, for rule 5
    BurstMeter bursts;
  };

  void observe(const raft::NodeStatus& status, const vfs::CommitCounts& counts, Deadline now);
  void count_dominant_checks(const vfs::CommitCounts& counts);
  void begin_window(const vfs::CommitCounts& counts, Deadline now);
  void note_attempt(raft::NodeId id, Deadline now);
  [[nodiscard]] Clock::duration wait_of(const Peer& peer, Deadline now) const;
  [[nodiscard]] bool is_candidate(const Peer& peer, Deadline now) const;
  [[nodiscard]] bool is_cooling_down(const raft::NodeStatus& status, Deadline now) const;
  [[nodiscard]] Clock::duration cost_of(std::optional<Clock::duration> round_trip) const;
  [[nodiscard]] bool is_slow_for_its_distance(const raft::MemberStatus& member) const;
  [[nodiscard]] bool has_better_placed_voter(const raft::NodeStatus& status,
                                             const raft::MemberStatus& candidate) const;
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
  Deadline next_burst_check_;  // `note_commit` returns false until then
};

}  // namespace dqlite::extension
