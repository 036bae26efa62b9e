// The rows that show the locks of `dqlite-run --single` (raft/locks/README.md).
#pragma once

#include "extension/server/admin/admin_command.h"
#include "extension/server/admin/lock_columns.h"

namespace dqlite::extension {

// Returns the rows of dqlite_single. Waits briefly for the leader.
SqlRows list_locks(LocalNode& node, const CommandCall& call);
// Returns a value for each of kLockColumns.
SqlRow lock_row(const raft::LockStatus& lock);
// Returns such rows as a JSON array of objects.
std::string lock_rows_json(const SqlRows& rows);

}  // namespace dqlite::extension
