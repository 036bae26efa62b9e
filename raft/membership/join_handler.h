// Server side of a join: answers the nodes that ask to be taken in, and changes the addresses of members that
// moved.
//
// A request is answered when the configuration that holds the new member is committed. A repeated request,
// from the same instance, gets the same id again; a request from a new address changes the member's address
// [C3]. Loop thread.
#pragma once

#include "raft/membership/handshake_policy.h"
#include "raft/membership/member_replacement.h"
#include "raft/net/network.h"

namespace dqlite::raft {

class JoinHandler {
 public:
  // `replacement`: null, or lives as long as this object.
  JoinHandler(Core& core, net::Network& network, const ClusterId& cluster,
              MemberReplacement* replacement = nullptr)
      : core_(core), network_(network), cluster_(cluster), replacement_(replacement) {}

  void set_cluster(const ClusterId& cluster) { cluster_ = cluster; }
  void handle(net::ConnectionId from, const net::JoinRequest& request);
  // The node asks again soon, unless `reason` is a mistake of the caller.
  void refuse(net::ConnectionId from, const Status& reason);
  // Answers the requests whose configuration is committed. Called once per iteration.
  void answer_committed();
  // Changes the addresses of members that report another one, this node included: one at a time. Called once
  // per tick.
  void announce_moves(const HandshakePolicy& handshake);

 private:
  struct Waiting {
    net::ConnectionId from = 0;
    NodeId node_id = 0;
    Index index = 0;  // the configuration entry that must be committed
  };

  void refer_to_leader(net::ConnectionId to);

  Core& core_;
  net::Network& network_;
  ClusterId cluster_;
  MemberReplacement* const replacement_;
  std::vector<Waiting> waiting_;
};

}  // namespace dqlite::raft
