// The admin commands behind the SQL functions that act on a node or its cluster. Each checks its arguments, and
// returns the function's value as its only one, or no row for NULL.
#pragma once

#include "extension/server/admin/admin_command.h"
#include "raft/node.h"

namespace dqlite::extension {

extern const AdminCommand kJoinCommand;
extern const AdminCommand kFoundCommand;
extern const AdminCommand kLeaderCommand;
extern const AdminCommand kCheckpointCommand;
extern const AdminCommand kDropCommand;
// Follows the name in a call of kDropCommand if the caller may not drop a store of --files.
inline constexpr const char* kWithClientKey = "client";
// Returns 1 if no reachable member has a usable copy of the named database.
extern const AdminCommand kIsLostCommand;
extern const AdminCommand kDropLostCommand;
extern const AdminCommand kRecoverCommand;
extern const AdminCommand kTransferCommand;
extern const AdminCommand kRemoveCommand;
extern const AdminCommand kRoleCommand;
// Returns one row: the path of the node's key, and whether it allows plain text. None without encryption.
extern const AdminCommand kSecurityCommand;

// Reads the first argument, which names a member by its id or its address.
Status name_member(const SqlRow& arguments, const char* function, raft::MemberChange& change);

// Hands leadership over when no transaction is under way, or after a fifth of `timeout_ms` all the same: the
// writer may be the caller itself.
Result<raft::MemberAnswer> transfer_between_transactions(LocalNode& node, const raft::MemberChange& change,
                                                         int timeout_ms, Deadline deadline);

// The next commands need the node's archiver. They return no row on a node without `archive=`.

// Returns the value of `archive=`, and the store that it stands for in the host; NULL if the settings are invalid. The
// third column is the ID of the cluster.
extern const AdminCommand kArchiveLocationCommand;
// Returns the description of the archive's store if that does not answer within the timeout, and otherwise no row.
extern const AdminCommand kArchiveProbeCommand;
// Returns a position once all that the node has applied is in the store.
extern const AdminCommand kArchiveNowCommand;
// The same, after the node has also written a base, or has abandoned all other histories.
extern const AdminCommand kArchiveBaseCommand;
extern const AdminCommand kArchiveChooseCommand;
// Archives what the node has applied, within the exit_wait= of its archive. Returns no rows.
extern const AdminCommand kArchiveFlushCommand;

}  // namespace dqlite::extension
