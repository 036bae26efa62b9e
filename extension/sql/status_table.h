// The table dqlite_status: names and values that describe this node. Every name is always there, with NULL
// for an unknown value; `database` has one row for each database. docs/reference.md describes it.
//
// A value of the consensus is a field of raft::NodeStatus, which MemberRuntime::fill sets on the loop thread
// (raft/node/member_status.cc). A guest gets the rows from its host, and adds what concerns its own process.
#pragma once

#include "extension/node/health.h"
#include "extension/sql/row_table.h"

namespace dqlite::extension {

extern const AdminCommand kStatusCommand;
extern const RowTable kStatusTable;

// Returns the rows that do not depend on the process that asks.
SqlRows status_rows(LocalNode& node, const raft::NodeStatus& status, const Health& health);

}  // namespace dqlite::extension
