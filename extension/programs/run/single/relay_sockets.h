// The addresses and sockets of `--forward`. No function blocks.
#pragma once

#include <sys/socket.h>

#include <atomic>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "codec/base/clock.h"
#include "extension/programs/common/forward_route.h"

namespace dqlite::launcher {

struct TcpAddress {
  sockaddr_storage storage{};
  socklen_t length = sizeof storage;

  // Returns an IPv4 address as such, also from a dual-stack socket.
  static TcpAddress local_end(int socket);
  static TcpAddress remote_end(int socket);
  // Returns the address of the default route, if there is one for this family.
  static std::optional<TcpAddress> routed_source(int family);

  [[nodiscard]] const sockaddr* get() const { return reinterpret_cast<const sockaddr*>(&storage); }
  [[nodiscard]] HostAndPort numeric() const;
  [[nodiscard]] uint16_t port() const;
  [[nodiscard]] TcpAddress with_port(uint16_t port) const;
  // Returns the wildcard address of the same family.
  [[nodiscard]] TcpAddress wildcard() const;
  [[nodiscard]] std::string text() const { return numeric().text(); }
  // True if it is an address of this machine.
  [[nodiscard]] bool is_local() const;
  // True if a socket of this machine that listens on `listener` would get a connection to this address.
  [[nodiscard]] bool leads_to(const TcpAddress& listener) const;
  bool operator==(const TcpAddress& other) const;
};

// Returns nothing for a name. An empty host means all addresses.
std::vector<TcpAddress> numeric_tcp_addresses(const HostAndPort& address);
// Returns a socket that is bound to the first of `addresses` that this machine has, or -1 with errno.
int bind_tcp_socket(const std::vector<TcpAddress>& addresses);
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
  OutgoingSocket(const TcpAddress& target, Deadline now, const std::optional<TcpAddress>& source = {});
  // An attempt that has failed with this error.
  OutgoingSocket(int error, Deadline now) : socket_(-1), error_(error), began_at_(now) {}
  ~OutgoingSocket();
  OutgoingSocket(OutgoingSocket&& other) noexcept;
  OutgoingSocket& operator=(OutgoingSocket&&) = delete;

  [[nodiscard]] int descriptor() const { return socket_; }
  [[nodiscard]] Deadline began_at() const { return began_at_; }
  [[nodiscard]] const TcpAddress& source() const { return source_; }
  [[nodiscard]] const TcpAddress& target() const { return target_; }
  // Returns 0 if it is connected, EINPROGRESS during the attempt, and otherwise the error.
  [[nodiscard]] int connect_result(Deadline now) const;

 private:
  int socket_;
  int error_ = 0;  // of an attempt that has failed at once
  Deadline began_at_;
  TcpAddress source_;
  TcpAddress target_;
};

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
