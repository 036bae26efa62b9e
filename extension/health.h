// Decides how a node is: whether it runs, whether it serves, and what needs attention.
//
// This is the only place that decides. The HTTP checks, the page, the metrics, the event log and `warning` of
// dqlite_status all show its result. It is a pure function of the facts that extension/node_health.h collects.
#pragma once

#include <string>
#include <vector>

#include "raft/node.h"

namespace dqlite::extension {

// Each sentence says what is wrong and what to do. Empty sentences are ignored.
struct HealthFacts {
  raft::NodeStatus status;
  bool is_caught_up = false;      // see raft::Node::is_caught_up
  bool is_meant_to_join = false;  // the URI has join=
  // Reasons why a read or a write would fail on this node. They make it not ready, and are warnings, too.
  std::vector<std::string> problems;
  // Conditions that need attention although the node serves.
  std::vector<std::string> warnings;
};

struct Health {
  bool is_live = false;   // the node has neither failed nor stopped
  bool is_ready = false;  // it would serve a read of current data and a write
  // Why the node is not ready. If it is ready: what it is to its cluster.
  std::string summary;
  // Everything that needs attention at present, without repetitions.
  std::vector<std::string> warnings;
};

Health assess_health(const HealthFacts& facts);

}  // namespace dqlite::extension
