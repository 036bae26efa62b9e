// The rows of dqlite_status and dqlite_cluster as JSON.
#pragma once

#include "extension/http/endpoints.h"

namespace dqlite::extension::http {

Response status_json(LocalNode& node, const raft::NodeStatus& status, const Health& health);

}  // namespace dqlite::extension::http
