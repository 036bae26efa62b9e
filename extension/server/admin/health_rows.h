// The rows of the table dqlite_health: for each member, what it says about itself.
//
// One node collects them. It sends the client request HEALTH to each other member, and completes the answers with what
// it knows itself. No step needs a leader or a majority. Any thread that may block.
#pragma once

#include <set>

#include "codec/base/threads/worker.h"
#include "codec/client_response.h"
#include "extension/client/remote_node.h"
#include "extension/server/admin/admin_command.h"

namespace dqlite::extension {

// The number in the request HEALTH.
enum class HealthScope : uint8_t {
  kOwnView = 0,     // the node asks nobody, so only its own row is complete
  kAllMembers = 1,  // the node asks the other members
  kLocks = 2,       // the rows of dqlite_single instead, padded with NULLs
};

// Returns the members that say that they have brought no database, and have never had a launcher.
Result<std::set<uint64_t>> find_plain_members(LocalNode& node, const Cancel& is_cancelled);

// Returns the whole message that answers the request HEALTH.
Result<Bytes> answer_health_request(LocalNode& node, HealthScope scope, const Cancel& is_cancelled);
// Sends that request, and returns the rows of the answer.
Result<SqlRows> request_health(RemoteNode& node, HealthScope scope);

}  // namespace dqlite::extension
