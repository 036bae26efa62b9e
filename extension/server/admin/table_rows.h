// The rows of the tables dqlite_cluster, dqlite_databases, dqlite_status and dqlite_verify; docs/reference.md describes them.
#pragma once

#include "extension/server/admin/admin_command.h"

namespace dqlite::extension {

constexpr const char* kClusterColumns[] = {
    "id",     "address", "role", "is_leader", "is_self", "match_index", "last_contact_ms", "failure_domain",
    "weight", "problem", "key",  "url",       "version", "is_replica",  "remove_after_ms"};
// Returns a value for each of kClusterColumns.
SqlRow cluster_row(const raft::MemberStatus& status);
// Returns "voter", "standby" or "spare"; for this node after its removal "removed".
const char* role_of(const raft::MemberStatus& status);
// Returns the rows of dqlite_status that do not depend on the process that asks. Every name is always there, with NULL for an unknown
// value; `database` has one row for each database.
SqlRows status_rows(LocalNode& node, const raft::NodeStatus& status, const Health& health);

// Returns the rows of dqlite_databases: name, size, state, problem and last_index.
SqlRows database_rows(LocalNode& node);

}  // namespace dqlite::extension
