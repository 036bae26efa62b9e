// The addresses and sockets of `--forward`. No function blocks.
#pragma once

#include <atomic>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "codec/base/clock.h"
#include "codec/base/net/socket_address.h"
#include "extension/programs/common/descriptor.h"
#include "extension/programs/common/forward_route.h"

namespace dqlite::launcher {

// Returns the address of the default route, if there is one for this family.
std::optional<base::SocketAddress> routed_source(int family);
// True if a socket of this machine that listens on `listener` would get a connection to `address`.
bool leads_to(const base::SocketAddress& address, const base::SocketAddress& listener);

// Returns nothing for a name. An empty host means all addresses.
base::SocketAddresses numeric_tcp_addresses(const base::Address& address);
// Returns a socket that is bound to the first of `addresses` that this machine has, or -1 with errno.
int bind_tcp_socket(const base::SocketAddresses& addresses);
void set_socket_option(int socket, int level, int option, int value);
void set_reset_on_close(int socket, bool resets);
void configure_relayed_socket(int socket);
// Lets the kernel hold as much for this socket as it would for a fast, distant peer.
void enlarge_receive_buffer(int socket);
size_t unread_bytes(int socket);
// True if the peer has not acknowledged all that was sent, and still may.
bool has_undelivered_bytes(int socket);
// Returns POLLOUT, POLLERR and POLLHUP, as far as they apply now.
int ready_events_of(int socket);
// Adds `socket` to `epoll`, or renews it, so that events that apply now are reported again. They carry `key` as their data.
void watch_socket(int epoll, int socket, uint32_t events, int key);

// A connection to a target, from the start of the attempt.
class OutgoingSocket {
 public:
  // Without a `source`, or with the port 0, the kernel chooses.
  OutgoingSocket(const base::SocketAddress& target, Deadline now,
                 const std::optional<base::SocketAddress>& source = {});
  // An attempt that has failed with this error.
  OutgoingSocket(int error, Deadline now) : error_(error), began_at_(now) {}

  [[nodiscard]] int descriptor() const { return socket_.get(); }
  [[nodiscard]] Deadline began_at() const { return began_at_; }
  [[nodiscard]] const base::SocketAddress& source() const { return source_; }
  [[nodiscard]] const base::SocketAddress& target() const { return target_; }
  // Returns 0 if it is connected, EINPROGRESS during the attempt, and otherwise the error.
  [[nodiscard]] int connect_result(Deadline now) const;

 private:
  Descriptor socket_;
  int error_ = 0;  // of an attempt that has failed at once
  Deadline began_at_;
  base::SocketAddress source_;
  base::SocketAddress target_;
};

// The addresses of a host. A name is looked up by another thread.
class HostLookup {
 public:
  HostLookup() = default;
  explicit HostLookup(base::Address address);

  // Returns the last addresses that were found. Empty if there are none yet.
  const base::SocketAddresses& addresses();
  // Looks a name up again, at most once a second.
  void refresh();

 private:
  struct Answer {
    base::SocketAddresses addresses;
    std::atomic<bool> is_complete{false};
  };

  base::Address name_;  // unset for a numeric address
  base::SocketAddresses addresses_;
  std::shared_ptr<Answer> pending_;
  Deadline next_lookup_at_{};
};

}  // namespace dqlite::launcher
