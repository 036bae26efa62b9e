// The address at which a node listens or is reached: host:port.
//
// The host is a name, an IPv4 address, or an IPv6 address in brackets. Names are resolved again at every
// connect, since they may move; numeric addresses never need the resolver. Pure functions, except
// `resolve_blocking`, which asks the resolver and must not be called from the loop thread.
#pragma once

#include <sys/socket.h>

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "codec/base/status.h"

namespace dqlite::raft::net {

struct Address {
  std::string host;  // without brackets
  uint16_t port = 0;

  // The text that `parse_address` reads.
  [[nodiscard]] std::string text() const;
  bool operator==(const Address&) const = default;
};

// Returns kInvalid, with an example in the message, if `text` is no address.
Result<Address> parse_address(std::string_view text);

constexpr uint16_t kDefaultPort = 9001;

// Completes an address as a user typed it: removes the spaces around it, and adds the default port if there
// is none. An IPv6 address without a port needs no brackets. A complete address stays as it is. Returns
// kInvalid, with what is missing, if it cannot be completed.
Result<std::string> complete_address(std::string_view typed);

// Fills `out` and returns true if the host is an IPv4 or IPv6 address.
bool numeric_socket_address(const Address& address, sockaddr_storage& out);

// Returns the numeric address of a socket address; without a host if the family is another.
Address numeric_address(const sockaddr& socket_address);

// Returns all addresses that the resolver gives, at least one, in the order in which to try them. Blocks.
Result<std::vector<sockaddr_storage>> resolve_blocking(const Address& address);

// Fills `out` and returns true for localhost. Used where the resolver does not know that name, as in a root
// directory without /etc/hosts: it always names the machine itself (RFC 6761, 6.3).
bool unlisted_localhost(const Address& address, sockaddr_storage& out);

// True for an address that only this machine reaches.
bool is_loopback(const sockaddr_storage& address);

// True for 0.0.0.0 and [::]: a node can listen there, but no other node can reach anything there.
bool is_wildcard(const sockaddr_storage& address);

// The machines of a cluster as a user lists them: host:port, host:port, …
//
// The order means nothing, and an address that comes twice counts once, so that the same machines give the
// same list on each of them. Pure functions; any thread may call them.

using Addresses = std::vector<Address>;

// Returns the addresses in ascending order of their text, each completed by `complete_address`. Empty items
// between two commas are skipped. Returns kInvalid if one of them is no address; the message names it.
Result<std::vector<Address>> parse_address_list(std::string_view text);

// Sorts the addresses and removes duplicates.
std::vector<Address> as_list(std::vector<Address> addresses);

// True if the numeric addresses of a name may be those of one machine: one at most for each version of IP.
bool is_one_machine(const std::vector<Address>& addresses);

// True if there are addresses, and all are numeric addresses of IPv6.
bool has_only_ipv6(const std::vector<Address>& addresses);

// Text that `parse_address_list` reads, such as "db1:9001,db2:9001". Equal lists have equal texts.
std::string text(const std::vector<Address>& addresses);

}  // namespace dqlite::raft::net
