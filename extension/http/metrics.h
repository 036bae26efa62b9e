// The figures of a node for Prometheus. Each has its description in the answer.
#pragma once

#include "extension/http/endpoints.h"

namespace dqlite::extension::http {

Response metrics(LocalNode& node, const raft::NodeStatus& status, const Health& health, bool is_open_metrics);

}  // namespace dqlite::extension::http
