// The part of dqlite_position(), dqlite_wait(), dqlite_transaction() and dqlite_outcome() that needs the
// connection; the rest is in position_commands.h. Each returns the function's value as its only one, or no row
// for NULL. Called on application threads, inside a call of SQLite.
#pragma once

#include "extension/sql/connection_node.h"

namespace dqlite::extension {

Result<SqlRows> position_of_connection(const ConnectionNode& node, const CommandCall& call);
Result<SqlRows> wait_for_position(const ConnectionNode& node, const CommandCall& call);
Result<SqlRows> name_of_transaction(const ConnectionNode& node, const CommandCall& call);
Result<SqlRows> outcome_of_transaction(const ConnectionNode& node, const CommandCall& call);

}  // namespace dqlite::extension
