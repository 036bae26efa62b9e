// The answers for load balancers and orchestrators: 200, or 503 with the reason. Pure functions.
#pragma once

#include <optional>
#include <string>

#include "extension/http/message.h"
#include "extension/node/health.h"
#include "raft/node.h"

namespace dqlite::extension::http {

Response unavailable(const std::string& reason);

Response check_health(const raft::NodeStatus& status, const Health& health);
// `lag`: a number of bytes as the request has it, such as 10MB.
Response check_readiness(const raft::NodeStatus& status, const Health& health,
                         const std::optional<std::string>& lag);
Response check_replica(const raft::NodeStatus& status, const Health& health,
                       const std::optional<std::string>& lag);

}  // namespace dqlite::extension::http
