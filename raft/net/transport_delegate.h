// What a node's transport (raft/net/transport.h) asks of the node, and tells it. Loop thread.
#pragma once

#include <optional>

#include "raft/net/connection.h"
#include "raft/net/network.h"
#include "raft/net/wire.h"

namespace dqlite::raft::net {

class TransportDelegate {
 public:
  virtual ~TransportDelegate() = default;
  // Returns this node's hello for the member `peer`; 0: for any node.
  virtual Hello make_hello(NodeId peer) = 0;
  // Decides whether that node may talk to this one. A failure is sent back as a refusal.
  virtual Status judge_hello(const Hello& hello) = 0;
  // Decides whether the node that answered is the member `peer`.
  virtual Status judge_answer(NodeId peer, const Hello& answer) = 0;
  virtual void handle_message(Message message) = 0;
  // A part of a long message from `peer` has arrived [B13].
  virtual void handle_heard(NodeId peer) = 0;
  virtual void handle_request(ConnectionId from, Request request) = 0;
  virtual void handle_reply(NodeId from, Reply reply) = 0;
  virtual void handle_boot_report(NodeId from, const BootReport& report) = 0;
  virtual std::optional<LagReply> handle_lag_report(NodeId /*from*/, const LagReport& /*report*/) {
    return std::nullopt;
  }
  virtual void handle_lag_reply(NodeId /*from*/, const LagReply& /*reply*/) {}
  // Returns the answer, if there is one.
  virtual std::optional<CopyProgress> handle_copy_report(NodeId /*from*/, const CopyProgress& /*report*/) {
    return std::nullopt;
  }
  virtual void handle_copy_reply(const CopyProgress& /*reply*/) {}
  // Returns Pong::has_leader.
  virtual bool has_leader() { return false; }
  // A question about founding a cluster, from a node that has none. Members do not answer: their hello has
  // said enough.
  virtual void handle_founding(ConnectionId /*from*/, const FoundingRequest& /*request*/) {}
  // Returns JoinReply::reservations for a node that has become a member.
  virtual SharedBytes reservations() { return nullptr; }
  // Connections that do not begin like a node's may be those of clients. If this returns true,
  // `handle_client` gets them.
  virtual bool takes_clients() { return false; }
  virtual void handle_client(ClientArrival&& /*arrival*/) {}
  // The link is gone: requests on it have an unknown outcome.
  virtual void handle_link_lost(NodeId peer) = 0;
};

}  // namespace dqlite::raft::net
