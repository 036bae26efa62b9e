// Marker of a snapshot that is being installed: the file `<node directory>/installing`.
//
// It holds the log start that belongs to the snapshot, and is written before the state machine replaces its
// state. A crash after that, and before the log is reset, leaves a state that is ahead of its log; the next
// start repairs it with this marker (`repair_interrupted_install`).
//
// Body of the checked file (raft/log/checked_file.h):
//   u64   index of the last entry in the snapshot
//   u64   term of that entry
//   u64   index of the configuration
//   blob  configuration (raft/core/configuration.h)
// Blocking: the reader thread, or the thread that opens the node.
#pragma once

#include <optional>
#include <string>

#include "raft/core/configuration.h"
#include "raft/log/disk.h"
#include "raft/log/log.h"

namespace dqlite::raft {

Status write_install_marker(Disk& disk, const std::string& directory, const LogStart& start);
// Returns nothing if there is no marker, and kCorrupt if it cannot be read.
Result<std::optional<LogStart>> read_install_marker(Disk& disk, const std::string& directory);
Status remove_install_marker(Disk& disk, const std::string& directory);
// Starts the log after the snapshot and removes the marker. Called when the state machine has the snapshot.
Status finish_install(Disk& disk, const std::string& directory, Log& log, const LogStart& start);

}  // namespace dqlite::raft
