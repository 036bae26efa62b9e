// The paths that a node serves over HTTP; docs/reference.md describes them. For the server's thread.
#pragma once

#include "codec/base/clock.h"
#include "extension/http/message.h"
#include "extension/node/health.h"
#include "extension/node/local_node.h"
#include "raft/node.h"

namespace dqlite::extension::http {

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
