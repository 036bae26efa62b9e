// The network as a member sees it: sending to other members, and where they are reached.
//
// `Transport` is the real one; a simulation loses, delays and repeats messages at will. Messages may be lost,
// and Raft repeats what matters. Loop thread only; no call blocks.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "codec/base/net/address.h"
#include "raft/net/wire.h"

namespace dqlite::raft::net {

using ConnectionId = uint64_t;  // id of an accepted connection; never used twice

class Network {
 public:
  virtual ~Network() = default;
  // Sets where a member is reached. Creates its link, or moves it.
  virtual void set_peer(NodeId peer, const base::Address& address) = 0;
  // Drops the links of all members that are not in the list. Must not be called from inside a delegate's
  // method.
  virtual void keep_peers(const std::vector<NodeId>& peers) = 0;
  [[nodiscard]] virtual std::vector<NodeId> peers() const = 0;
  // Returns where the link to `peer` leads, or an empty text if there is none.
  [[nodiscard]] virtual std::string address_of(NodeId peer) const = 0;
  // Queues a message, which leaves at the end of the loop's iteration. Returns false if it was dropped.
  virtual bool send(const Message& message) = 0;
  virtual bool send_forward(NodeId peer, const ForwardRequest& request) = 0;
  // Returns false if there is no connection, too: then one is begun, and the request is not queued. So if a
  // link is lost, only requests that were really sent have an unknown outcome.
  virtual bool send_member_request(NodeId peer, const MemberRequest& request) = 0;
  // These two behave like `send_member_request`.
  virtual bool send_inquiry(NodeId peer, const Inquiry& inquiry) = 0;
  virtual bool send_lock_call(NodeId peer, const LockCall& call) = 0;
  // Connects to the peer if there is no connection. The hello tells it where this node is.
  virtual void wake(NodeId peer) = 0;
  // Returns false if the report was dropped.
  virtual bool send_boot_report(NodeId peer, const BootReport& report) = 0;
  // Sends the report if there is a connection. It decides nothing, so a simulation may drop it.
  virtual void send_lag_report(NodeId /*peer*/, const LagReport& /*report*/) {}
  // Sends the report to all peers that read it. A simulation may drop it, too.
  virtual void broadcast(const CopyReport& /*report*/) {}
  // True if a connection from this very start of a member is open, and something arrived on it within the
  // last few seconds.
  [[nodiscard]] virtual bool hears(uint64_t instance, uint64_t boot_nonce) const = 0;
  // True if the link to the peer is up, and something came over it within the last few seconds.
  [[nodiscard]] virtual bool answers(NodeId peer) const = 0;
  // True if some member answers, and none has a live connection to this node.
  [[nodiscard]] virtual bool is_outbound_only() const { return false; }
  // Closes the connections of members that `judge` rejects, and sends them its reason as a refusal. Must not
  // be called from inside a delegate's method.
  virtual void refuse_members(const std::function<Status(const Hello&)>& judge) = 0;
  virtual void reply(ConnectionId to, const JoinReply& reply) = 0;
  virtual void reply(ConnectionId to, const ForwardReply& reply) = 0;
  virtual void reply(ConnectionId to, const MemberReply& reply) = 0;
  virtual void reply(ConnectionId to, const InquiryReply& reply) = 0;
  virtual void reply(ConnectionId to, const LockReply& reply) = 0;
  // Returns why the link to `peer` is down, or ok.
  [[nodiscard]] virtual Status link_failure(NodeId peer) const = 0;
  // Returns ok for a peer that is only unreachable, and otherwise the same as `link_failure`: a failure that
  // no repair of the network ends.
  [[nodiscard]] virtual Status link_refusal(NodeId peer) const = 0;
};

}  // namespace dqlite::raft::net
