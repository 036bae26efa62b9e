// Connects to the leader of a cluster, which is found through the node of this process or through any member.
//
// A failure says what is in the way, and nothing was done. After one of the class kTemporary another attempt
// may succeed a moment later. Called on application threads, inside a call of SQLite.
#pragma once

#include <memory>
#include <string>

#include "codec/base/clock.h"
#include "extension/client/remote_node.h"
#include "extension/gateway/guest_session.h"
#include "extension/sql/connection_node.h"

namespace dqlite::extension {

struct LeaderConnection {
  std::unique_ptr<GuestSession> session;  // null unless a guest serves itself; outlives `node`
  RemoteNode node;
  // True if the leader is the given node of this process, reached without network. A leader that was found by
  // address counts as remote, even if it is this process's own node.
  bool is_here = false;
};

// Asks `member`, 'host:port', who leads. It may be the leader itself.
Result<LeaderConnection> connect_to_leader_of(const std::string& member, const raft::tls::Security& security,
                                              Clock::time_point deadline, const Pause& pause);
// Finds the leader of the cluster to which `node` belongs. `route`: the row of kRouteCommand.
Result<LeaderConnection> connect_to_leader_of(const ConnectionNode& node, const SqlRow& route,
                                              Clock::time_point deadline, const Pause& pause);

}  // namespace dqlite::extension
