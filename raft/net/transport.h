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

#include "codec/base/net/socket_address.h"
#include "raft/net/inbound.h"
#include "raft/net/listener.h"
#include "raft/net/network.h"
#include "raft/net/peer_link.h"
#include "raft/net/reachability.h"
#include "raft/net/transport_delegate.h"
#include "raft/net/unauthenticated_limits.h"
#include "raft/net/wire.h"

namespace dqlite::raft::net {

class Transport final : public Network, private PeerLinkDelegate, private InboundOwner {
 public:
  Transport(Context& context, TransportDelegate& delegate);
  ~Transport() override;

  // Binds and listens. Returns kBusy, with a message, if the address is in use. `bound` gets the port that
  // was chosen for port 0.
  Status listen(const base::Address& address, const base::SocketAddress& socket_address,
                base::Address& bound);
  // Called after `listen` on 0.0.0.0. See Ipv6Listener.
  void allow_ipv6(uint16_t port, const base::Address& advertised) { ipv6_listener_.begin(port, advertised); }
  // Stops listening and closes every connection. Nothing is sent or received afterwards.
  void close();
  // Closes every connection, but continues to listen: a request of HTTP still reaches the delegate, and any
  // other connection is closed at its first bytes. `tick` must still be called.
  void close_except_http();

  void reply(ConnectionId to, const FoundingReply& reply);

  // --- Network ---
  void set_peer(NodeId peer, const base::Address& address) override;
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
  void broadcast(const CopyReport& report) override;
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
  [[nodiscard]] std::vector<std::pair<NodeId, base::Address>> lost_peers() const;

  // See PeerLink for these two. They return an empty text and ok if there is no link.
  [[nodiscard]] std::string endpoint_of(NodeId peer) const;
  [[nodiscard]] Status lookup_failure(NodeId peer) const;
  // True if the member has said last that it leads or hears a leader.
  [[nodiscard]] bool has_leader(NodeId peer) const;
  // True if the path to the member drops large packets (raft/net/mtu_probes.h).
  [[nodiscard]] bool drops_large_packets(NodeId peer) const;

  // Returns the fingerprint of the key that a member showed last; empty for plain text, or if it showed none.
  [[nodiscard]] std::string key_of(NodeId peer) const;

  void tick();
  [[nodiscard]] Reachability reachability() const { return reachability_.reachability(); }
  [[nodiscard]] uint64_t messages_sent() const { return messages_sent_; }

 private:
  template <typename T>
  bool send_or_wake(NodeId peer, const T& request);

  Hello hello_for(NodeId peer) override;
  Status check_ack(NodeId peer, const Hello& answer) override;
  void link_frame(NodeId peer, const Frame& frame) override;
  void link_lost(NodeId peer) override;
  void note_key(NodeId peer, const tls::Peer* proof) override;

  [[nodiscard]] bool is_closed() const override { return closed_; }
  void forget(ConnectionId id) override;
  void hello_received(Inbound& inbound, const std::string& host) override;
  void note_partial(NodeId from) override;
  void learn_endpoints(const EndpointReport& report) override;
  void log_refusal(const Status& refusal) override;

  void accept_one(int descriptor);
  Inbound* find(ConnectionId id);
  void report_endpoints(PeerLink& receiver);
  [[nodiscard]] bool is_encrypted() const { return context_.security.keyring != nullptr; }
  [[nodiscard]] UnauthenticatedLimits::Pool pool_of(const std::string& host) const;
  void renew_one_link(uint64_t now_ms);

  Context& context_;
  TransportDelegate& delegate_;
  Listener listener_{context_, [this](int descriptor) { accept_one(descriptor); }};
  Ipv6Listener ipv6_listener_{context_, [this](int descriptor) { accept_one(descriptor); }};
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
