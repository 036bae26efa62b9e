// Carries peer records, which are what members remember of each other's promises (raft/core/peer_record.h),
// between the core, the hellos and the disk. Reports what is wrong where a directory was restored.
//
// A member that finds out that it was restored must not vote after a restart, too. A crash between any of
// these steps leaves a member that finds it out again, or one whose vote is suspended:
//   1. It gives no vote from the moment at which it knows.
//   2. It writes the marker `repairing` (raft/recovery/marker_files.h).
//   3. It raises its term, by way of the core.
//   4. Its boot counter is raised above that of its newest start that other members know: these refuse it
//      until then.
// Loop thread; the writes go to the reader.
#pragma once

#include <functional>
#include <map>
#include <set>
#include <string>

#include "raft/core/core.h"
#include "raft/log/disk.h"
#include "raft/loop/event_loop.h"
#include "raft/loop/job_queue.h"
#include "raft/membership/feature_levels.h"
#include "raft/membership/handshake_policy.h"
#include "raft/membership/replicas.h"
#include "raft/net/network.h"
#include "raft/recovery/marker_files.h"

namespace dqlite::raft {

class PeerRecords {
 public:
  struct Services {
    Core& core;
    net::Network& network;
    EventLoop& loop;
    JobQueue& reader;
    Disk& disk;
    HandshakePolicy& handshake;
    const std::string& directory;
    // Called when the suspension of the vote is durable.
    std::function<void(const RepairMarker&)> is_vote_suspended;
    // Gives this start of the member a higher number, durably.
    const std::function<void(uint64_t)>& renumber;
    Replicas& replicas;
    FeatureLevels& levels;  // also takes the hellos
  };

  PeerRecords(Services services, const ClusterId& cluster, Index committed_at_start);

  void tick();
  // Connects to the members that a starting member has to hear before it votes.
  void dial_unheard();
  void found_out(const Restored& restored);
  void elected();
  void change_cluster(const ClusterId& cluster);
  // True if this member has no leader, and lacks an entry that is known to be committed.
  [[nodiscard]] bool awaits_entries() const;
  // True if entries were lost, or if no responding member is known to have those that this member awaits.
  [[nodiscard]] bool lacks_entries() const;
  // Message for the status on what keeps this member from leading, or was lost before it led; empty:
  // nothing.
  [[nodiscard]] std::string trouble() const;
  // True if `found_out` has been called.
  [[nodiscard]] bool was_rolled_back() const { return was_rolled_back_; }

 private:
  void listen(const net::Hello& hello);
  void check_for_lost_majority(NodeId member, const PeerRecord& peer_record);
  void check_for_other_history(const net::Hello& hello, const PeerRecord& peer_record);
  void succeed(const net::MemberStart& ended);
  void renumber();
  void note_restored();
  void note_heard();

  const Services services_;
  ClusterId cluster_;
  const Index committed_at_start_;
  std::map<NodeId, uint64_t> processes_;  // their boot nonces
  std::map<NodeId, Index> log_ends_;      // as of their last hellos
  std::set<NodeId> shorter_;              // voters that came back without what was committed at the start
  std::optional<RepairMarker> restored_;  // until its marker is written
  uint64_t start_to_be_ = 0;              // boot counter to be taken; 0: it keeps its own
  bool was_rolled_back_ = false;
  bool is_noting_ = false;
  int ticks_unnoted_ = 0;
  int ticks_ = 0;
  HeardCommit noted_;
  bool is_noting_heard_ = false;
  std::string lost_;
};

}  // namespace dqlite::raft
