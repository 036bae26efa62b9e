// The admin commands about the locks of `dqlite-run --single` (raft/locks/README.md).
#pragma once

#include "extension/server/admin/admin_command.h"
#include "extension/server/admin/lock_columns.h"

namespace dqlite::extension {

// Takes six arguments: NULL, the name of the launcher's database or an empty text, NULL, a codec::FilesReadiness, an encoded
// codec::LockRequest, and its encoded details. Returns an encoded codec::LockAnswer.
extern const AdminCommand kClaimCommand;
// Fails with kNotCommitted if this node knows that the fence of the call is out of date.
extern const AdminCommand kFenceCommand;
// Returns the rows of dqlite_single.
extern const AdminCommand kLocksCommand;
// Takes a member, the name of a lock and 'force', each of which may be NULL. Returns the address at which the program then runs.
extern const AdminCommand kSwitchoverCommand;
// Takes the name of a lock, or NULL for the only service. Retires that service, and returns its name.
extern const AdminCommand kForgetCommand;

// Returns a value for each of kLockColumns.
SqlRow lock_row(const raft::LockStatus& lock);
// Returns such rows as a JSON array of objects.
std::string lock_rows_json(const SqlRows& rows);

}  // namespace dqlite::extension
