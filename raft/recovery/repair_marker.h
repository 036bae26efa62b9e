// Marker of a member that lost entries: the file `<node directory>/repairing`. Its log was damaged, or its
// whole directory was restored from an older copy (raft/core/peer_record.h).
//
// The marker is written before anything of a damaged log is touched, and removed when the member may vote
// again (see `Core::State::maybe_resume_voting`). While it is there the vote is suspended, also after a
// restart. The file is mirrored, because a member without it would vote although it lacks entries.
//
// Body of the checked file (raft/log/checked_file.h), with the term 9 and "log-1 is damaged" as an example:
//   u64   term below which the vote is suspended   09 00 00 00 00 00 00 00
//   text  what was damaged                         10 00 00 00 "log-1 is damaged"
// The file's sequence number says what happened: 1 for damage, 2 for a member that was restored. Older
// versions ignore it. Blocking: the reader thread, or the thread that opens the node.
#pragma once

#include <optional>
#include <string>

#include "raft/core/types.h"
#include "raft/log/disk.h"

namespace dqlite::raft {

struct RepairMarker {
  Term vote_suspended_below = 0;
  std::string damage;
  bool is_restored = false;
};

Status write_repair_marker(Disk& disk, const std::string& directory, const RepairMarker& marker);
// Returns nothing if there is no marker, and kCorrupt if it cannot be read.
Result<std::optional<RepairMarker>> read_repair_marker(Disk& disk, const std::string& directory);
Status remove_repair_marker(Disk& disk, const std::string& directory);

}  // namespace dqlite::raft
