// The admin commands about the locks of `dqlite-run --single` (raft/locks/README.md).
#pragma once

#include "extension/server/admin/admin_command.h"
#include "extension/server/admin/lock_columns.h"

namespace dqlite::extension {

// Takes an encoded codec::LockRequest of a launcher without its details, the name of its database, which may be empty, and the
// whole request, which versions up to 0.20 neither send nor read. A codec::FilesReadiness may follow.
// Returns an encoded codec::LockAnswer.
extern const AdminCommand kClaimCommand;
// Fails with kNotCommitted if this node knows that the fence of the call is out of date.
extern const AdminCommand kFenceCommand;
// Returns the rows of dqlite_single.
extern const AdminCommand kLocksCommand;
// Takes a member, the name of a lock and 'force', each of which may be NULL. Returns the address at which the program then runs.
extern const AdminCommand kSwitchoverCommand;

// Returns a value for each of kLockColumns.
SqlRow lock_row(const raft::LockStatus& lock);
// Returns such rows as a JSON array of objects.
std::string lock_rows_json(const SqlRows& rows);

}  // namespace dqlite::extension
