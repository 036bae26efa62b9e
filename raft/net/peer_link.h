// The outbound connection to one member. All requests and messages of this node to it go this way; the
// member's own go over its connection to this node.
//
//   idle ──send──► hello ──ack──► ready ──lost──► waiting ──back-off over──► hello …
//
// A message for a member that cannot be reached now is dropped, and so is one that would make the queue too
// long: Raft repeats what matters. `send` returns false then. The back-off doubles up to a second, and ends
// at once when the member connects to this node. Loop thread only.
//
// A name may be stale, and its server may be down. So a member with a name is also dialled where it was last found, at
// the host from which its hello came, and where another member reaches it. The handshake verifies who answers there.
#pragma once

#include <deque>
#include <vector>

#include "raft/net/connection.h"
#include "raft/net/wire.h"

namespace dqlite::raft::net {

class PeerLinkDelegate {
 public:
  virtual ~PeerLinkDelegate() = default;
  virtual Hello hello_for(NodeId peer) = 0;
  // Checks that the node that answered is the wanted member. A failure closes the connection.
  virtual Status check_ack(NodeId peer, const Hello& answer) = 0;
  virtual void link_frame(NodeId peer, const Frame& frame) = 0;
  // The link is gone. What was sent and not answered may or may not have arrived.
  virtual void link_lost(NodeId peer) = 0;
  // The member has answered the hello. `proof` is null in plain text.
  virtual void note_key(NodeId peer, const tls::Peer* proof) = 0;
};

class PeerLink final : private ConnectionOwner {
 public:
  PeerLink(Context& context, PeerLinkDelegate& delegate, NodeId peer, base::Address address);
  ~PeerLink() override;

  // False if a message would be dropped at once, so that it need not be encoded.
  [[nodiscard]] bool accepts() const { return state_ != State::kWaiting && state_ != State::kClosed; }
  // Returns false if the message was dropped.
  bool send(Bytes frame);
  // Connects at once, in spite of the back-off, unless there is a connection or an attempt.
  void wake();
  // Like `wake`, for an accepted hello of the member that came from the numeric address `host`.
  void hello_came_from(const std::string& host);
  // Notes the numeric address at which another member reaches this one.
  void set_reported_host(const std::string& host) { reported_at_ = {host, address_.port}; }
  // Closes the connection if the address is a new one.
  void set_address(const base::Address& address);
  // Replaces the connection by a new one, with the credentials that the keyring has now.
  void renew();
  void close();  // for good
  void tick(uint64_t now_ms);

  [[nodiscard]] const base::Address& address() const { return address_; }
  [[nodiscard]] bool has_name() const;
  // Returns what the connected member supports.
  // True if the newest pong of the member says that it has a leader.
  [[nodiscard]] bool has_leader() const { return has_leader_; }
  [[nodiscard]] bool drops_large_packets() const {
    return context_.mtu_probes.drops_large_packets(connected_at_);
  }
  // Why the last attempt failed, or ok.
  [[nodiscard]] const Status& last_failure() const { return last_failure_; }
  // Why the member's name could not be resolved, until it is resolved or the member is found.
  [[nodiscard]] const Status& lookup_failure() const { return lookup_failure_; }
  // Returns the numeric address of the connection, or `address()` if there is none.
  [[nodiscard]] const base::Address& endpoint() const { return is_ready() ? found_at_ : address_; }
  [[nodiscard]] bool is_ready() const { return state_ == State::kReady; }
  // True if the member has not had a hello with the keyring's newest credentials, and no attempt is under
  // way.
  [[nodiscard]] bool has_shown_older_key() const;
  // True if `host` is a numeric address of the member.
  [[nodiscard]] bool is_at(const std::string& host) const {
    return host == address_.host || host == found_at_.host || host == tried_at_.host;
  }
  // Where to search for a member that cannot be reached, or at whose address a node without a cluster answers:
  // the numeric addresses at which it was last found and last dialled. For a name these may differ.
  [[nodiscard]] std::vector<base::Address> lost_at() const;
  // When the peer last took or sent something.
  [[nodiscard]] uint64_t progress_ms() const { return progress_ms_; }

 private:
  enum class State : uint8_t { kIdle, kAwaitingHello, kReady, kWaiting, kClosed };

  void begin();
  void lose(const Status& why);
  void plan_next_attempt(const Connection& failed, const Status& why);
  void on_connected(Connection& connection) override;
  void on_frame(Connection& connection, const Frame& frame) override;
  void on_closed(Connection& connection, const Status& why) override;
  void handle_hello_answer(const Frame& frame);
  void become_ready();
  void check_silence(uint64_t now_ms);

  Context& context_;
  PeerLinkDelegate& delegate_;
  const NodeId peer_;
  base::Address address_;
  // Numeric addresses: that of the newest hello that was answered, and that of the newest attempt that is
  // over.
  base::Address found_at_;
  base::Address tried_at_;
  base::Address connected_at_;  // where a connection was last accepted, even if its handshake then failed
  base::Address hello_source_;  // the host of the member's newest hello, with the port of `address_`
  base::Address reported_at_;   // where another member reaches it
  std::deque<base::Address> fallbacks_;  // each gets one attempt before `address_` is dialled again
  bool dials_address_ = true;            // true if the newest attempt took `address_`
  bool has_leader_ = false;
  Status lookup_failure_;
  State state_ = State::kIdle;
  Connection* connection_ = nullptr;
  std::deque<Bytes> queue_;  // messages that wait for the answer to the hello
  size_t queue_bytes_ = 0;
  unsigned attempts_ = 0;
  uint64_t backoff_ms_ = 0;
  uint64_t retry_at_ms_ = 0;
  // The state of the connection when it last made progress.
  uint64_t progress_ms_ = 0;
  uint64_t progress_received_ = 0;
  size_t progress_queued_ = 0;
  uint64_t next_ping_ms_ = 0;
  Status last_failure_;
  // Generations of the keyring: when the newest attempt began, and when the newest one that succeeded did.
  uint64_t offered_generation_ = 0;
  uint64_t shown_generation_ = 0;
};

}  // namespace dqlite::raft::net
