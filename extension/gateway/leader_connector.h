// Connects to the leader of a cluster, which is found through the node of this process or through any member.
//
// A failure says what is in the way, and nothing was done. After one of the class kTemporary another attempt
// may succeed a moment later. Called on application threads, inside a call of SQLite.
#pragma once

#include <string>

#include "codec/base/clock.h"
#include "extension/gateway/remote_node.h"
#include "extension/running_node.h"

namespace dqlite::extension {

struct LeaderConnection {
  RemoteNode node;
  // True if the leader is the given node of this process, reached without network. A leader that was found by
  // address counts as remote, even if it is this process's own node.
  bool is_here = false;
};

// Asks `member`, 'host:port', who leads. It may be the leader itself.
Result<LeaderConnection> connect_to_leader_of(const std::string& member, Clock::time_point deadline,
                                              const Pause& pause);
// Finds the leader of the cluster to which `node`, a node of this process, belongs.
Result<LeaderConnection> connect_to_leader_of(RunningNode& node, Clock::time_point deadline,
                                              const Pause& pause);

}  // namespace dqlite::extension
