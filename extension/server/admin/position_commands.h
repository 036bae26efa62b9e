// The admin commands behind dqlite_position(), dqlite_wait(), dqlite_transaction() and dqlite_outcome().
#pragma once

#include "extension/client/log_position.h"
#include "extension/server/admin/admin_command.h"

namespace dqlite::extension {

// Returns the position of all that the node has applied; no row if it belongs to no cluster.
extern const AdminCommand kPositionCommand;
// Takes a position.
extern const AdminCommand kWaitCommand;
// Takes a name. The row has the answer and, with 'unknown', the reason.
extern const AdminCommand kOutcomeCommand;

}  // namespace dqlite::extension
