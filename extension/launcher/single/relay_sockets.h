// The addresses and sockets of `--forward`. No function blocks.
#pragma once

#include <sys/socket.h>

#include <atomic>
#include <memory>
#include <vector>

#include "codec/base/clock.h"
#include "extension/launcher/single/forward_route.h"

namespace dqlite::launcher {

struct TcpAddress {
  sockaddr_storage storage{};
  socklen_t length = sizeof storage;

  // These two return an IPv4 address as such, also from a dual-stack socket.
  static TcpAddress local_end(int socket);
  static TcpAddress remote_end(int socket);

  [[nodiscard]] const sockaddr* get() const { return reinterpret_cast<const sockaddr*>(&storage); }
  bool operator==(const TcpAddress& other) const;
};

// Returns nothing for a name. An empty host means all addresses.
std::vector<TcpAddress> numeric_tcp_addresses(const HostAndPort& address);
// Returns a socket that is bound to the first of `addresses` that this machine has, or -1 with errno.
int bind_tcp_socket(const std::vector<TcpAddress>& addresses);
void set_socket_option(int socket, int level, int option, int value);

// The addresses of a host. A name is looked up by another thread.
class HostLookup {
 public:
  HostLookup() = default;
  explicit HostLookup(HostAndPort address);

  // Returns the last addresses that were found. Empty if there are none yet.
  const std::vector<TcpAddress>& addresses();
  // Looks a name up again, at most once a second.
  void refresh();

 private:
  struct Answer {
    std::vector<TcpAddress> addresses;
    std::atomic<bool> is_complete{false};
  };

  HostAndPort name_;  // unset for a numeric address
  std::vector<TcpAddress> addresses_;
  std::shared_ptr<Answer> pending_;
  Deadline next_lookup_at_{};
};

}  // namespace dqlite::launcher
