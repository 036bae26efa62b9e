// The network of one node: its listener, the connections that others made to it, and its links to other
// members.
//
// Used by the node on its loop thread only; no call blocks. Messages may be lost (a member that cannot be
// reached, a full queue), and Raft repeats what matters. Every connection begins with a hello that the
// delegate judges: another cluster, an unknown version or a copied directory is refused with a message. A
// hostile or broken sender costs its own connection and nothing else. With a keyring in the context, every
// connection begins with a TLS handshake before that (raft/net/unauthenticated_limits.h).
#pragma once

#include <functional>
#include <map>
#include <memory>

#include "raft/net/listener.h"
#include "raft/net/network.h"
#include "raft/net/peer_link.h"
#include "raft/net/reachability.h"
#include "raft/net/unauthenticated_limits.h"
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

class Transport final : public Network, private PeerLinkDelegate {
 public:
  Transport(Context& context, TransportDelegate& delegate);
  ~Transport() override;

  // Binds and listens. Returns kBusy, with a message, if the address is in use. `bound` gets the port that
  // was chosen for port 0.
  Status listen(const Address& address, const sockaddr_storage& socket_address, Address& bound);
  // Stops listening and closes every connection. Nothing is sent or received afterwards.
  void close();
  // Closes every connection, but continues to listen: a request of HTTP still reaches the delegate, and any
  // other connection is closed at its first bytes. `tick` must still be called.
  void close_except_http();

  void reply(ConnectionId to, const FoundingReply& reply);

  // --- Network ---
  void set_peer(NodeId peer, const Address& address) override;
  void keep_peers(const std::vector<NodeId>& peers) override;
  [[nodiscard]] std::vector<NodeId> peers() const override;
  [[nodiscard]] std::string address_of(NodeId peer) const override;
  bool send(const Message& message) override;
  bool send_forward(NodeId peer, const ForwardRequest& request) override;
  bool send_member_request(NodeId peer, const MemberRequest& request) override;
  bool send_inquiry(NodeId peer, const Inquiry& inquiry) override;
  bool send_lock_call(NodeId peer, const LockCall& call) override;
  void wake(NodeId peer) override;
  bool send_boot_report(NodeId peer, const BootReport& report) override;
  void send_lag_report(NodeId peer, const LagReport& report) override;
  [[nodiscard]] bool hears(uint64_t instance, uint64_t boot_nonce) const override;
  [[nodiscard]] bool answers(NodeId peer) const override;
  [[nodiscard]] bool is_outbound_only() const override;
  void refuse_members(const std::function<Status(const Hello&)>& judge) override;
  void reply(ConnectionId to, const JoinReply& reply) override;
  void reply(ConnectionId to, const ForwardReply& reply) override;
  void reply(ConnectionId to, const MemberReply& reply) override;
  void reply(ConnectionId to, const InquiryReply& reply) override;
  void reply(ConnectionId to, const LockReply& reply) override;
  [[nodiscard]] Status link_failure(NodeId peer) const override;
  [[nodiscard]] Status link_refusal(NodeId peer) const override;

  // Members whose links are down, and where to search for them; see PeerLink::lost_at.
  [[nodiscard]] std::vector<std::pair<NodeId, Address>> lost_peers() const;

  // See PeerLink for these two. They return an empty text and ok if there is no link.
  [[nodiscard]] std::string endpoint_of(NodeId peer) const;
  [[nodiscard]] Status lookup_failure(NodeId peer) const;

  // Returns the fingerprint of the key that a member showed last; empty for plain text, or if it showed none.
  [[nodiscard]] std::string key_of(NodeId peer) const;

  void tick();
  [[nodiscard]] Reachability reachability() const { return reachability_.reachability(); }
  [[nodiscard]] bool has_peers() const { return !links_.empty(); }
  [[nodiscard]] uint64_t messages_sent() const { return messages_sent_; }

 private:
  template <typename T>
  bool send_or_wake(NodeId peer, const T& request);
  class Inbound;

  Hello hello_for(NodeId peer) override;
  Status check_ack(NodeId peer, const Hello& answer) override;
  void link_frame(NodeId peer, const Frame& frame) override;
  void link_lost(NodeId peer) override;
  void note_key(NodeId peer, const tls::Peer* proof) override;

  void accept_one(int descriptor);
  void forget(ConnectionId id);
  Inbound* find(ConnectionId id);
  void hello_received(Inbound& inbound, const std::string& host);
  void note_partial(NodeId from);
  void report_endpoints(PeerLink& receiver);
  void learn_endpoints(const EndpointReport& report);
  [[nodiscard]] bool is_encrypted() const { return context_.security.keyring != nullptr; }
  [[nodiscard]] UnauthenticatedLimits::Pool pool_of(const std::string& host) const;
  void log_refusal(const Status& refusal);
  void renew_one_link(uint64_t now_ms);

  Context& context_;
  TransportDelegate& delegate_;
  Listener listener_{context_, [this](int descriptor) { accept_one(descriptor); }};
  bool closed_ = false;  // for members and clients; the listener may be open for HTTP
  ConnectionId next_id_ = 1;
  std::map<ConnectionId, std::unique_ptr<Inbound>> inbound_;
  std::vector<std::unique_ptr<Inbound>> forgotten_;  // may still be on the stack, so `tick` frees them
  std::map<NodeId, std::unique_ptr<PeerLink>> links_;
  std::map<NodeId, uint64_t> partial_noted_ms_;
  uint64_t messages_sent_ = 0;
  UnauthenticatedLimits limits_;
  ReachabilityTracker reachability_;
  std::map<NodeId, std::string> keys_;
  std::string logged_refusal_;
  uint64_t logged_refusal_ms_ = 0;
  uint64_t renewed_ms_ = 0;
  NodeId renewed_peer_ = 0;
};

}  // namespace dqlite::raft::net
