// A host with a port, as a user types it and as members exchange it: host:port.
//
// The host is a name, an IPv4 address, or an IPv6 address in brackets. Names are resolved again at every
// connect, since they may move; numeric addresses never need the resolver. Any thread may call these functions,
// and none of them blocks. socket_address.h has the resolver.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "codec/base/status.h"

namespace dqlite::base {

struct Address {
  std::string host{};  // without brackets; empty if only a port was given
  uint16_t port = 0;

  // True if there is a port.
  [[nodiscard]] bool is_set() const { return port != 0; }
  // True for 0.0.0.0, [::] and an empty host.
  [[nodiscard]] bool is_wildcard() const;
  // True for localhost and the numeric loopback addresses.
  [[nodiscard]] bool is_loopback() const;
  // True if a listener on this address takes the port from one on `other`.
  [[nodiscard]] bool overlaps(const Address& other) const;
  // The text that `parse_address` reads.
  [[nodiscard]] std::string text() const;
  bool operator==(const Address&) const = default;
  static void fields(auto& m, auto& each) { each(m.host, m.port); }
};

// Returns kInvalid, with an example in the message, if `text` is no address.
Result<Address> parse_address(std::string_view text);

// Also reads PORT and :PORT, as the options of the programs have them. Returns nothing for the port 0.
std::optional<Address> parse_host_and_port(std::string_view text);

constexpr uint16_t kDefaultPort = 9001;

// Completes an address as a user typed it: removes the spaces around it, and adds the default port if there
// is none. An IPv6 address without a port needs no brackets. A complete address stays as it is. Returns
// kInvalid, with what is missing, if it cannot be completed.
Result<std::string> complete_address(std::string_view typed);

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
std::string list_text(const std::vector<Address>& addresses);

}  // namespace dqlite::base
