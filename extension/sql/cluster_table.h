// The table dqlite_cluster: one row for each member of the cluster, as this node knows it, and no row on a
// new node. docs/reference.md describes it.
#pragma once

#include "extension/sql/row_table.h"
#include "raft/node.h"

namespace dqlite::extension {

extern const AdminCommand kClusterCommand;
extern const RowTable kClusterTable;

constexpr const char* kClusterColumns[] = {
    "id",     "address", "role", "is_leader", "is_self", "match_index", "last_contact_ms", "failure_domain",
    "weight", "problem", "key",  "url",       "version"};

// Returns a value for each of kClusterColumns.
SqlRow cluster_row(const raft::MemberStatus& status);
// Returns "voter", "standby" or "spare"; for this node after its removal "removed".
const char* role_of(const raft::MemberStatus& status);

}  // namespace dqlite::extension
