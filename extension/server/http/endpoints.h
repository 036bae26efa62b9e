// The paths that a node serves over HTTP; docs/reference.md describes them. For the server's thread.
#pragma once

#include <optional>
#include <string>

#include "codec/base/clock.h"
#include "extension/node/health/health.h"
#include "extension/node/local_node.h"
#include "extension/server/http/message.h"
#include "raft/node.h"

namespace dqlite::extension::http {

// The answers for load balancers and orchestrators: 200, or 503 with the reason. Pure functions.

Response unavailable(const std::string& reason);

Response check_health(const raft::NodeStatus& status, const Health& health);
// `lag`: a number of bytes as the request has it, such as 10MB.
Response check_readiness(const raft::NodeStatus& status, const Health& health,
                         const std::optional<std::string>& lag);
Response check_replica(const raft::NodeStatus& status, const Health& health,
                       const std::optional<std::string>& lag);
// `name`: the lock of `dqlite-run --single`, as the request has it.
Response check_active(const raft::NodeStatus& status, const std::string& name);

class Endpoints {
 public:
  explicit Endpoints(LocalNode& node) : node_(node) {}

  Response answer(const Request& request);

 private:
  Response leader();
  void refresh();

  LocalNode& node_;
  // What the consensus has said last is used for a moment, so that no flood of requests reaches it.
  raft::NodeStatus status_;
  Health health_;
  Deadline status_until_;
  raft::Term confirmed_term_ = 0;
  bool is_confirmed_ = false;
  Deadline confirmed_until_;
};

}  // namespace dqlite::extension::http
