// Knows which members were started with role=standby, and removes members without a vote that have been silent for
// their remove_after.
//
// In the configuration a replica is only a pinned standby. The rest is in a
// ReplicaRecord, which comes from the replica's hello. Members store the records and exchange them in their boot reports,
// so that a leader also knows the replicas that it has never met. Of two records of one member the later one counts.
//
// Only a leader that hears a majority counts silence, in ticks, and the next leader continues the count. A lost record
// or a lost count delays a removal.
//
// A record whose silence has reached remove_after is *expired*. It outlives its member, and entitles that node to rejoin
// once. So the leader lets it spread before the removal, and resets it if the member returns, or is removed by an operator
// first. If all members lose the record, the node stays out.
//
// Loop thread; the writes go to the reader.
#pragma once

#include <map>
#include <vector>

#include "raft/core/core.h"
#include "raft/membership/feature_levels.h"
#include "raft/node.h"

namespace dqlite::raft {

class Replicas {
 public:
  struct Services {
    Core& core;
    const HandshakePolicy& handshake;
    net::Network& network;
    FeatureLevels& levels;
    JobQueue& reader;
    Disk& disk;
    const NodeOptions& options;
  };

  Replicas(const Services& services, std::vector<ReplicaRecord> stored)
      : services_(services), records_(std::move(stored)) {}

  // Takes what a member has said of itself, or what another member knows of it.
  void learn(const ReplicaRecord& heard);
  void tick();
  // Decides on the leader whether a removed member may join again. Returns kBusy if that is not known yet.
  [[nodiscard]] Status check_rejoin(NodeId former_id, uint64_t instance) const;

  [[nodiscard]] const std::vector<ReplicaRecord>& records() const { return records_; }
  // Returns the settings of the member's newest start, or the defaults if they are unknown.
  [[nodiscard]] ReplicaSettings settings_of(const Member& member) const;
  // Returns the members that were started with role=standby, whatever their roles are.
  [[nodiscard]] std::vector<NodeId> ids() const;
  // Returns the members that are no replicas.
  [[nodiscard]] std::vector<Member> other_members() const;

 private:
  [[nodiscard]] bool is_current(const ReplicaRecord& record) const;
  [[nodiscard]] bool leads_majority() const;
  [[nodiscard]] bool supersedes(const ReplicaRecord& heard, const ReplicaRecord& known) const;
  void count_silence(ReplicaRecord& record);
  void expire(ReplicaRecord& record);
  void revise(ReplicaRecord& record, uint64_t silent_ms);
  void review_former_members();
  void update(ReplicaRecord& record, const ReplicaRecord& next);

  const Services services_;
  std::vector<ReplicaRecord> records_;
  std::map<NodeId, uint64_t> removals_;  // the `leading_ms_` at which each expired member is to be removed
  bool needs_store_ = false;
  uint64_t leading_ms_ = 0;  // for how long `leads_majority` has been true
};

}  // namespace dqlite::raft
