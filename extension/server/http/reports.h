// The three reports on a node that HTTP serves. Called on the server's thread.
#pragma once

#include <array>
#include <charconv>
#include <string>

#include "extension/node/local_node.h"
#include "extension/server/http/message.h"

namespace dqlite::extension::http {

// Returns the status page: the services, the leader, the progress of the members, warnings, and the commits of the last minutes. It
// needs no script and no other file. Every text that is not a literal of this code is escaped.
Response page(LocalNode& node, const raft::NodeStatus& status, const Health& health);
// Returns the rows of dqlite_status, dqlite_cluster and dqlite_single as JSON.
Response status_json(LocalNode& node, const raft::NodeStatus& status, const Health& health);
// Returns the metrics for Prometheus, each with its description.
Response metrics(LocalNode& node, const raft::NodeStatus& status, const Health& health, bool is_open_metrics);

// Returns the shortest text that reads back as `value`. It has a decimal point, whatever the locale of the application is.
inline std::string exact_text(double value) {
  std::array<char, 400> text{};
  return {text.data(), std::to_chars(text.begin(), text.end(), value, std::chars_format::fixed).ptr};
}

}  // namespace dqlite::extension::http
