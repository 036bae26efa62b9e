// Opens a member's log, which may be damaged: decides what is kept and whether the node can repair itself,
// and words what it reports about that.
//
// The damaged part of a log is moved aside (renamed), and the member continues from the readable part in
// front of it. Its vote is suspended, with a raised term (see `Core::State::maybe_resume_voting`), until a
// leader has brought it up to date. A crash between any of these steps leaves either the damage as it was
// found, or a member whose vote is suspended:
//   1. write the marker `repairing`, with the term below which the vote stays suspended
//      (raft/recovery/marker_files.h)
//   2. store that term as the member's own, in the state file
//   3. move the damaged files aside (raft/log/recovery.cc)
// Step 3 is left out for a member that was restored (raft/membership/peer_records.h): its log is sound.
//
// A log that nobody could repair stays as it is. A member that is alone shows what is readable and has
// failed, since continuing would silently lose acknowledged transactions. A member whose term and vote are gone
// never takes part under its id again [D10].
//
// Blocking: the thread that opens the node, or its reader.
#pragma once

#include <memory>
#include <string>

#include "raft/log/identity.h"
#include "raft/log/log.h"
#include "raft/node.h"
#include "raft/recovery/marker_files.h"

namespace dqlite::raft {

struct OpenedLog {
  std::shared_ptr<Log> log;  // null: term and vote are gone
  // Ok, or the reason why this member takes no part and only shows what it has.
  Status failed;
  // True if there is no other voter: everything in the log is committed then.
  bool is_alone = false;
  Term vote_suspended_below = 0;  // see `Recovered::vote_suspended_below`
  bool was_restored = false;
  EntryId former_end{};  // see `Recovered::former_end`
  // Message about what is damaged and what is being done about it; empty if nothing is.
  std::string damage;
  // Message about the damage alone: file, offset, entries that may be lost.
  std::string lost;
};

// Opens a log that is sound but older than what the member had confirmed, as `marker` says: steps 1 and 2.
Result<OpenedLog> open_outdated_log(Disk& disk, const NodeOptions& options, const Identity& identity,
                                    const RepairMarker& marker);
// Message for the status of a member whose vote is suspended.
std::string being_repaired(const RepairMarker& marker);

LogOptions log_options(const NodeOptions& options, const Identity& identity);
// Advice at the end of error texts, for members that are alone and have failed.
inline constexpr const char* kForceNewCluster =
    "run SELECT dqlite_recover() to see what a forced recovery would keep and lose, and "
    "dqlite_recover('force') to perform it";
// Opens the log of a member. Damage is reported in OpenedLog. A failure is one that the next attempt may not
// meet, or a file of a newer version.
Result<OpenedLog> open_log_of_member(Disk& disk, const NodeOptions& options, const Identity& identity,
                                     bool knows_peers);

// Returns the newest configuration of a recovered log, committed or not.
const Configuration& newest_configuration(const Recovered& recovered);
// True if `self` is the only voter of that configuration.
bool is_only_voter(const Recovered& recovered, NodeId self);

}  // namespace dqlite::raft
