// Tells the operator's log (codec/base/event_log.h) what has changed in the cluster: it compares each status of
// the node with the one before. Loop thread only.
#pragma once

#include <string>

#include "raft/node.h"

namespace dqlite::raft {

class EventReporter {
 public:
  // `node` names this node in each line. A member that is silent for `silence_ms` counts as lost.
  EventReporter(std::string node, int64_t silence_ms) : node_(std::move(node)), silence_ms_(silence_ms) {}

  void observe(const NodeStatus& status);

 private:
  void report_leader(const NodeStatus& status);
  void report_member(const MemberStatus& member, const MemberStatus* before, bool leads) const;
  [[nodiscard]] std::string why_elected(const NodeStatus& status) const;

  const std::string node_;
  const int64_t silence_ms_;
  NodeStatus before_;
  std::string last_leader_;  // address; stays while there is none
  bool has_lost_majority_ = false;
};

}  // namespace dqlite::raft
