// Opens and creates the files of a member: identity, log and state machine. A crash at any point leaves
// either a node as it was before, or a member. Blocking: the thread that opens the node, or its reader.
//
// A node becomes a member in these steps:
//   1. The identity gets the cluster's id, still with node id 0. That means: "a log of this cluster may lie
//      here".
//   2. The log is created. That of a founder gets its first entry, the configuration.
//   3. The identity gets the node id: from here on this node is a member. A founder then installs the state that
//      raft/recovery/first_state.h has supplied, if any.
// A crash before step 3 leaves a new (or joining) node, which begins again: a log that bears the id of step 1
// was never used and is removed, and any other log is never touched. After step 3 the log must be there: a
// member without one has forgotten its votes.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "raft/log/disk.h"
#include "raft/log/identity.h"
#include "raft/log/log.h"
#include "raft/node.h"
#include "raft/recovery/marker_files.h"

namespace dqlite::raft {

struct MemberFiles {
  Identity identity;
  std::shared_ptr<Log> log;
  Recovered recovered;
  Index applied = 0;  // durable point of the state machine: replay begins after it
  Index held = 0;     // newest entry of which the state machine holds anything durably
  // State of a damaged log (raft/recovery/damaged_log.h). `failed`: ok, or why this member takes no part. Its log
  // is then null, or ends in front of the damage and cannot be written.
  Status failed{};
  std::string damage{};
  std::string lost{};                  // the damage alone, without what is done about it
  bool may_force_new_cluster = false;  // failed, and no other member could help
  std::vector<AnnouncedLevel> announced_levels{};
  std::vector<NodeId> departed{};  // see raft/membership/departures.h
  std::vector<ReplicaRecord> replicas{};
};

// Opens the files of a member, and brings its log into agreement with the state machine. If making it a
// cluster of one was interrupted, that is completed (raft/recovery/force_new_cluster.h).
//
// A member that is alone, in a directory that was copied or moved, has no other member to judge whether the
// original is running [B7]. On the same machine it continues as a new cluster; on another one it has failed.
Result<MemberFiles> open_member_files(Disk& disk, const NodeOptions& options, IdentityFile& file,
                                      StateMachine& state_machine);
// Opens the files for an identity that is in no file, as that of a simulation. `knows_peers`: see
// IdentityFile.
Result<MemberFiles> open_member_files(Disk& disk, const NodeOptions& options, const Identity& identity,
                                      bool knows_peers, StateMachine& state_machine);

// Steps 1 to 3, for a founder and for a node that joins. kPoisoned: step 3 failed, and the next start may
// find a member. `address`: as other members will reach this node; may be empty. `adopted`: see
// Node::bootstrap. `supplied`: the answer of FirstState::poll, if the node has not adopted a state.
Result<MemberFiles> found_cluster(Disk& disk, const NodeOptions& options, IdentityFile& file,
                                  const std::string& address, bool adopted, StateMachine& state_machine,
                                  Index supplied = 0);
Result<MemberFiles> enter_cluster(Disk& disk, const NodeOptions& options, IdentityFile& file,
                                  const ClusterId& cluster, NodeId node_id, StateMachine& state_machine);

// Reads the log of a member that is not running. Its caller has to know before the start whether other
// members may wait for this one, and what the start would replay.
//
// The log is recovered, as by every start, and otherwise left as it is. Blocking: the thread that opens the
// node, which has the directory's lock.
struct OfflineLog {
  bool is_alone = false;  // there is no other member
  EntryId last;
  std::vector<std::string> peers;  // the addresses of the other members
};

// Calls `visit`, if set, with every entry in order, and returns its failure if it has one. Returns kCorrupt if the log
// is damaged.
Result<OfflineLog> read_offline_log(Disk& disk, const NodeOptions& options, const Identity& identity,
                                    const std::function<Status(const Entry&)>& visit);

}  // namespace dqlite::raft
