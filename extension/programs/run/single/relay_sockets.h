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
#include "extension/programs/common/outgoing_socket.h"

namespace dqlite::launcher {

// Returns the address of the default route, if there is one for this family.
std::optional<base::SocketAddress> routed_source(int family);
// True if a socket of this machine that listens on `listener` would get a connection to `address`.
bool leads_to(const base::SocketAddress& address, const base::SocketAddress& listener);

// Returns nothing for a name. An empty host means all addresses.
base::SocketAddresses numeric_tcp_addresses(const base::Address& address);
// Returns a socket that is bound to the first of `addresses` that this machine has, or -1 with errno.
int bind_tcp_socket(const base::SocketAddresses& addresses);
// Lets the kernel hold as much for this socket as it would for a fast, distant peer.
void enlarge_receive_buffer(int socket);
size_t unread_bytes(int socket);
// Returns how many of the sent bytes the peer has not acknowledged, and still may.
size_t undelivered_bytes(int socket);
// Adds `socket` to `epoll`, or renews it, so that events that apply now are reported again. They carry `key` as their data.
void watch_socket(int epoll, int socket, uint32_t events, int key);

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
