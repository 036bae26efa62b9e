// The small files in a node's directory that record what its next start must complete or know. raft/log/node_files.h
// states the response to damage. All functions block, and are called by the reader thread or by the thread that opens the node.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "raft/core/configuration.h"
#include "raft/core/peer_record.h"
#include "raft/core/types.h"
#include "raft/log/disk.h"
#include "raft/log/log.h"

namespace dqlite::raft {

// Marker of a snapshot that is being installed: the file `<node directory>/installing`.
//
// It holds the log start that belongs to the snapshot, and is written before the state machine replaces its
// state. A crash after that, and before the log is reset, leaves a state that is ahead of its log; the next
// start repairs it with this marker (`repair_interrupted_install`).
//
// Body:
//   u64   index of the last entry in the snapshot
//   u64   term of that entry
//   u64   index of the configuration
//   blob  configuration (raft/core/configuration.h)
Status write_install_marker(Disk& disk, const std::string& directory, const LogStart& start);
// Returns nothing if there is no marker.
Result<std::optional<LogStart>> read_install_marker(Disk& disk, const std::string& directory);
Status remove_install_marker(Disk& disk, const std::string& directory);
// Starts the log after the snapshot and removes the marker. Called when the state machine has the snapshot.
Status finish_install(Disk& disk, const std::string& directory, Log& log, const LogStart& start);

// Marker of a member that lost entries: the file `<node directory>/repairing`. Its log was damaged, or its
// whole directory was restored from an older copy (raft/core/peer_record.h).
//
// The marker is written before anything of a damaged log is touched, and removed when the member may vote
// again (see `Core::State::maybe_resume_voting`). While it is there the vote is suspended, also after a
// restart. The file is mirrored, because a member without it would vote although it lacks entries.
//
// Body, with the term 9 and "log-1 is damaged" as an example:
//   u64   term below which the vote is suspended   09 00 00 00 00 00 00 00
//   text  what was damaged                         10 00 00 00 "log-1 is damaged"
// The file's sequence number says what happened: 1 for damage, 2 for a member that was restored. Older
// versions ignore it.
//
// `former_end` is in the file `former-end`: the same term, then u64 index and u64 term of the entry. That file counts only
// if the two terms agree.
struct RepairMarker {
  Term vote_suspended_below = 0;
  std::string damage;
  bool is_restored = false;
  EntryId former_end{};  // see Log::former_end
};

Status write_repair_marker(Disk& disk, const std::string& directory, const RepairMarker& marker);
// Returns nothing if there is no marker.
Result<std::optional<RepairMarker>> read_repair_marker(Disk& disk, const std::string& directory);
Status remove_repair_marker(Disk& disk, const std::string& directory);

// Newest entry that this member has heard to be committed and that its own log lacks: the file `<node
// directory>/heard`.
//
// With it, a majority whose logs end before a committed entry knows so after a restart, too, and elects no
// member that lacks the entry (Core::heard_commit). The file is seldom written, since a log seldom lacks such
// an entry. It is left in place afterwards, when it says nothing new.
//
// Body:
//   u64, u64  id of the cluster: high and low half
//   u64       index of the entry
//   u64       term of the entry
//   u64       term in which it was heard to be committed
// A file of another cluster counts as nothing heard.
Status write_peer_records(Disk& disk, const std::string& directory, const ClusterId& cluster,
                          const HeardCommit& heard);
Result<HeardCommit> read_peer_records(Disk& disk, const std::string& directory, const ClusterId& cluster);

// The members that have left this node's cluster by a forced recovery (raft/membership/departures.h): the file
// `<node directory>/departed`.
//
// Body of the mirrored file:
//   u64, u64  id of the cluster: high and low half
//   u32       number of members
//   u64       id of each member
// A file of another cluster names no member.
Status write_departures(Disk& disk, const std::string& directory, const ClusterId& cluster,
                        const std::vector<NodeId>& members);
Result<std::vector<NodeId>> read_departures(Disk& disk, const std::string& directory,
                                            const ClusterId& cluster);

// The feature levels that other members have announced (raft/membership/feature_levels.h): the file `<node
// directory>/levels`. Older versions ignore it.
//
// Body: u32 count, then for each member u64 id, u64 instance, u64 boot
// counter, u32 level.
struct AnnouncedLevel {
  NodeId id = 0;
  uint64_t instance = 0;
  uint64_t boot_counter = 0;  // of the start that announced it
  uint32_t level = 0;
  bool operator==(const AnnouncedLevel&) const = default;
  static void fields(auto& m, auto& each) { each(m.id, m.instance, m.boot_counter, m.level); }
};

Status write_announced_levels(Disk& disk, const std::string& directory,
                              const std::vector<AnnouncedLevel>& levels);
Result<std::vector<AnnouncedLevel>> read_announced_levels(Disk& disk, const std::string& directory);

// What this member knows of the replicas (raft/membership/replicas.h): the file `<node directory>/replicas`. Older
// versions ignore it.
//
// Body: u32 count, then the fields of each ReplicaRecord.
Status write_replica_records(Disk& disk, const std::string& directory,
                             const std::vector<ReplicaRecord>& records);
Result<std::vector<ReplicaRecord>> read_replica_records(Disk& disk, const std::string& directory);

}  // namespace dqlite::raft
