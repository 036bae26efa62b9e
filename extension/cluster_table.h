// The table dqlite_cluster: one row for each member of the cluster, as this node knows it, and no row on a
// new node. docs/reference.md describes it.
#pragma once

#include "extension/row_table.h"
#include "raft/node.h"

namespace dqlite::extension {

extern const Routine kClusterRoutine;
extern const RowTable kClusterTable;

// Returns "voter", "standby" or "spare"; for this node after its removal "removed".
const char* role_of(const raft::MemberStatus& status);

}  // namespace dqlite::extension
