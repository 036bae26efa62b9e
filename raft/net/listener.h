// The socket at which members and clients arrive.
//
// It accepts connections itself, not through libuv: while the process has no descriptor for the next
// connection, libuv's loop would spin. Here that connection waits in the kernel's queue until there is a
// descriptor. `open` is called before the loop runs, the rest on the loop thread.
#pragma once

#include <uv.h>

#include <functional>
#include <optional>

#include "codec/base/net/socket_address.h"
#include "codec/base/status.h"
#include "raft/net/connection.h"
#include "raft/net/lookup.h"

namespace dqlite::raft::net {

// Returns a listening socket that does not block; -1, with errno set, if there is none.
int open_listening_socket(const base::SocketAddress& address, int backlog, bool is_ipv6_only = false);

class Listener {
 public:
  // Gets a socket that does not block, and must close it. May close the listener.
  using Arrived = std::function<void(int descriptor)>;

  Listener(Context& context, Arrived arrived) : context_(context), arrived_(std::move(arrived)) {}
  ~Listener() { close(); }
  Listener(const Listener&) = delete;
  Listener& operator=(const Listener&) = delete;

  // Binds and listens. If the address is in use it first waits a moment, since the node's previous process
  // may be ending, and then returns kBusy. `bound` gets the port that was chosen for port 0.
  Status open(const base::Address& address, const base::SocketAddress& socket_address, base::Address& bound);
  // Listens on all IPv6 addresses, and leaves the port of IPv4 to another socket. Does not wait.
  Status open_ipv6(uint16_t port);
  // Accepts again, if there was no descriptor before.
  void tick();
  void close();

 private:
  Status bind_and_listen(const base::Address& address, const base::SocketAddress& socket_address,
                         bool is_ipv6_only = false);
  Status begin_polling();
  void accept_all();

  Context& context_;
  const Arrived arrived_;
  int descriptor_ = -1;
  uv_poll_t* poll_ = nullptr;  // freed by libuv's callback
  bool is_pausing_ = false;
};

// The second socket of a node that listens on 0.0.0.0. It opens only if other nodes need IPv6 to reach this one, because
// a firewall may cover IPv4 alone: if the advertised host has no IPv4 address, or if it is a name and a peer has none.
// Peers count because a machine's own name may resolve late, or to a loopback address.
//
// A failure is logged, and each tick retries, because the node's previous process may still have the port.
class Ipv6Listener {
 public:
  Ipv6Listener(Context& context, Listener::Arrived arrived);

  void begin(uint16_t port, const base::Address& advertised);
  void tick();
  void close();

 private:
  Context& context_;
  Listener listener_;
  Lookup lookup_;
  std::optional<base::Address> unresolved_name_;  // the advertised one, until the loop runs
  uint16_t pending_port_ = 0;                     // 0 if the socket is open, or must stay closed
  bool advertises_ipv6_ = false;
  bool has_logged_failure_ = false;
};

}  // namespace dqlite::raft::net
