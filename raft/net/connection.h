// One TCP connection that carries frames, on a libuv loop.
//
// Created by `connect` (outbound) or `accept` (inbound). It owns itself, and lives until libuv has closed its
// handle. The owner holds a plain pointer, which is valid until the owner closes the connection or
// `on_closed` is called; the connection never calls the owner after that. Loop thread only; no call blocks.
//
// If the context has a keyring, frames are encrypted: they wait until the handshake has ended. An outbound
// connection begins the handshake, and an inbound one answers it if its first byte asks for that. Where plain
// text is allowed and the other side turns out to have no TLS, an outbound connection connects again without.
#pragma once

#include <uv.h>

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "codec/base/clock.h"
#include "codec/base/io/descriptors.h"
#include "codec/base/net/socket_address.h"
#include "codec/base/status.h"
#include "raft/net/client_arrival.h"
#include "raft/net/frame.h"
#include "raft/net/mtu_probes.h"
#include "raft/tls/secure_channel.h"

namespace dqlite::raft::net {

class Connection;

// What all connections of one loop share.
struct Context {
  uv_loop_t* loop = nullptr;
  base::Descriptors descriptors;
  MtuProbes mtu_probes{descriptors};  // the transport ticks them
  tls::Security security;
  // If set, peers must pass `check_local_peer` for this directory (raft/net/local_peer.h).
  std::optional<std::string> owners_directory;
  bool has_ipv6_peer = false;          // true once this node has dialled a host that has no IPv4 address
  std::vector<Connection*> unflushed;  // connections with frames that wait for `flush_all`
  std::vector<char> read_buffer = std::vector<char>(256 << 10);

  // Sends what the connections have collected since the last call, with one system call for each.
  void flush_all();
};

class ConnectionOwner {
 public:
  virtual ~ConnectionOwner() = default;
  virtual void on_connected(Connection&) {}
  // Asked before each read of a connection whose other side has proved nothing yet, if it has to.
  // Returns how many more bytes it may send; 0: it waits unread until `resume_reading`.
  virtual size_t bytes_wanted(Connection&) { return SIZE_MAX; }
  // A step of the TLS handshake has taken `time`. The owner must not close the connection here.
  virtual void on_handshake(Connection&, Clock::duration /*time*/, const Status& /*outcome*/) {}
  // The first bytes have arrived, and were decrypted if need be. The owner may close the connection, or call
  // `hand_over` or `reject`; otherwise the bytes must begin a frame.
  virtual void on_first_bytes(Connection&, ByteView /*bytes*/) {}
  // The owner may close the connection from inside this call.
  virtual void on_frame(Connection& connection, const Frame& frame) = 0;
  // Bytes have arrived, and the newest frame, of `type`, is not complete yet.
  virtual void on_partial(Connection&, FrameType /*type*/) {}
  virtual void on_closed(Connection& connection, const Status& why) = 0;
};

class Connection {
 public:
  // A name may have several addresses. `choice` counts the attempts, which take them in turn.
  static Connection* connect(Context& context, ConnectionOwner& owner, const base::Address& address,
                             unsigned choice);
  // Takes over a connected socket. Returns null if it is of no use any more.
  static Connection* accept(Context& context, ConnectionOwner& owner, int descriptor);

  Connection(const Connection&) = delete;
  Connection& operator=(const Connection&) = delete;

  void send(Bytes frame);  // leaves with the next flush
  void flush();
  void close();  // at once; frames that were not sent are dropped
  // Closes the connection, and hands out its socket, still connected. The descriptor is -1 if there is none.
  ClientArrival hand_over(ByteView first_bytes);
  // Sends a short answer in plain text, and ignores all that arrives until the other side closes.
  void reject(Bytes answer);
  // Closes the connection when everything that was passed to `send` has left, or after a few seconds if the
  // other side does not take it. Nothing more is read.
  void close_when_sent();

  void resume_reading();
  void set_max_body(uint32_t max_body) { reader_.set_max_body(max_body); }
  // Bytes that the operating system has not taken yet.
  [[nodiscard]] size_t queued_bytes() const;
  // Number of bytes that have arrived, which tells progress from silence.
  [[nodiscard]] uint64_t received_bytes() const { return received_bytes_; }
  // True while the host's name is being looked up. That may take longer than any answer should: with a name
  // server that is down, many seconds each time.
  [[nodiscard]] bool is_resolving() const { return is_resolving_; }
  // The loop's time (uv_now) of the creation or, for a name, of the end of its lookup.
  [[nodiscard]] uint64_t began_ms() const { return began_ms_; }
  // host:port as it was dialled; for an accepted connection the numeric host.
  [[nodiscard]] const std::string& peer_text() const { return peer_text_; }
  // Who has proved to be on the other side; null in plain text, and during the handshake.
  [[nodiscard]] const tls::Peer* peer() const;
  // Returns a refusal if the context admits only some users, and the other side is none of them. Takes milliseconds.
  [[nodiscard]] Status check_user() const;
  // The same for a connection to an address that need not be a member's. Called after its first answer.
  [[nodiscard]] Status check_reached() const;
  // The numeric address to which it connects; empty while a name is looked up, and for an accepted
  // connection.
  [[nodiscard]] const base::Address& remote_address() const { return remote_address_; }

 private:
  struct WriteRequest;

  Connection(Context& context, ConnectionOwner& owner);
  ~Connection() = default;

  void resolve(const base::Address& address, unsigned choice);
  void begin_connect(const base::SocketAddress& address);
  void reconnect();
  void begin_reading();
  size_t read_size(size_t most);
  void received(ByteView bytes);
  void received_plain(ByteView bytes);
  void input_ended(int code);
  // Takes the buffers. `calls_back`: the loop calls `flush` when they have left, even if they do so at once.
  void write(std::vector<Bytes>& buffers, bool calls_back);
  void deliver_frames();
  void fail(const Status& why);
  void fail_later(const Status& why);
  void note_descriptor();
  void start_close_timer();
  void release();

  // --- encryption ---
  void begin_tls(tls::SecureChannel::Side side);
  void send_handshake();
  void received_encrypted(ByteView wire);
  void received_first_encrypted(ByteView wire);
  void fail_handshake(const Status& why);
  void reconnect_in_plain_text();
  void flush_encrypted();

  Context& context_;
  ConnectionOwner* owner_;
  uv_tcp_t handle_{};
  uv_connect_t connect_request_{};
  uv_timer_t timeout_{};  // timer of `close_when_sent`
  bool has_close_timer_ = false;
  int references_ = 1;  // held by the handle, the timers and a lookup that still runs
  int descriptor_ = -1;
  bool is_accepted_ = false;
  bool was_connected_ = false;  // the owner was told
  bool is_open_ = false;        // the socket is connected
  bool is_paused_ = false;
  bool is_rejected_ = false;
  bool has_first_bytes_ = false;
  bool closing_ = false;
  bool close_when_sent_ = false;
  FrameReader reader_{kMaxUnauthenticatedBody};
  std::vector<Bytes> pending_;
  size_t pending_bytes_ = 0;
  bool offers_tls_;
  std::unique_ptr<tls::SecureChannel> channel_;  // null in plain text
  size_t encrypted_of_first_ = 0;                // bytes of the first pending frame that have left
  size_t writes_under_way_ = 0;
  uint64_t received_bytes_ = 0;
  bool is_resolving_ = false;
  uint64_t began_ms_ = 0;
  std::string peer_text_;
  base::Address remote_address_;
  base::SocketAddress socket_address_;  // of `remote_address_`
  // Tried if an IPv6 address of the name fails, because a node that listens on 0.0.0.0 may accept only IPv4.
  std::optional<base::SocketAddress> ipv4_fallback_;
};

// True if a connection has failed although the other end runs and can be reached.
inline bool is_refusal(const Status& failure) {
  return !failure.is_ok() && failure.code() != Code::kIo && failure.code() != Code::kTimeout;
}

}  // namespace dqlite::raft::net
