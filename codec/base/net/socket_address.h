// A numeric address in the form that the kernel takes, and the questions about it for the resolver and the routing table.
//
// Any thread may call these functions. None of them sends a packet to the address. Only `ask_resolver` and `resolve_blocking` block,
// and they have no timeout, so the loop thread must not call them. Sockets go through the descriptor table.
#pragma once

#include <sys/socket.h>

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "codec/base/net/address.h"
#include "codec/base/status.h"

namespace dqlite::base {

struct SocketAddress {
  sockaddr_storage storage{};
  socklen_t length = sizeof storage;

  // These two return an IPv4 address as such, also from a dual-stack socket. After a failure, the result has no family.
  static SocketAddress local_end(int socket);
  static SocketAddress remote_end(int socket);
  // Copies an address of IPv4 or IPv6.
  static SocketAddress copy_of(const sockaddr& address);

  [[nodiscard]] const sockaddr* get() const { return reinterpret_cast<const sockaddr*>(&storage); }
  [[nodiscard]] int family() const { return storage.ss_family; }
  [[nodiscard]] uint16_t port() const;
  // The host of the result is empty if there is no family.
  [[nodiscard]] Address numeric() const;
  [[nodiscard]] std::string text() const { return numeric().text(); }

  [[nodiscard]] SocketAddress with_port(uint16_t port) const;
  // Returns the wildcard address of the same family.
  [[nodiscard]] SocketAddress wildcard() const;
  // Returns 10.0.0.1 for ::ffff:10.0.0.1, and any other address unchanged.
  [[nodiscard]] SocketAddress without_ipv4_mapping() const;

  // True for an address that only this machine reaches.
  [[nodiscard]] bool is_loopback() const;
  // True for 0.0.0.0 and [::]. A socket can listen there, but no other machine can connect there.
  [[nodiscard]] bool is_wildcard() const;
  bool operator==(const SocketAddress& other) const;
};

using SocketAddresses = std::vector<SocketAddress>;

// Returns nothing unless the host is an IPv4 or IPv6 address in its standard form.
std::optional<SocketAddress> numeric_socket_address(const Address& address);

// kNumeric never blocks. Unlike `numeric_socket_address`, it also reads short forms such as 0 and 127.1.
enum class HostForm : uint8_t { kAny, kNumeric };

// Returns at least one address, in the resolver's order. The message of a failure is only its cause.
Result<SocketAddresses> ask_resolver(const Address& address, HostForm form = HostForm::kAny);
// Behaves as `ask_resolver`, but the message of a failure also names the host.
Result<SocketAddresses> resolve_blocking(const Address& address);

// Returns the address from which packets to `target` would leave, or nothing if there is no route.
std::optional<SocketAddress> source_towards(const SocketAddress& target);
// True if packets to this address stay on this machine. That includes secondary, loopback and wildcard addresses.
[[nodiscard]] bool is_this_machine(const SocketAddress& address);
// True if a listener could be bound to this address now. With ip_nonlocal_bind=1, that includes the addresses of other machines.
[[nodiscard]] bool can_bind(const SocketAddress& address);

}  // namespace dqlite::base
