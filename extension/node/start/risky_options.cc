#include "extension/node/start/risky_options.h"

#include <arpa/inet.h>
#include <netinet/in.h>

#include <algorithm>
#include <utility>

#include "raft/net/address.h"
#include "vfs/options/environment.h"

namespace dqlite::extension {
namespace {

bool is_private_ipv4(uint32_t address) {
  // The first address of each network, and the length of its prefix: RFC 1918, loopback, link-local, and RFC 6598.
  constexpr std::pair<uint32_t, int> kNetworks[] = {{0x0a000000, 8}, {0xac100000, 12}, {0xc0a80000, 16},
                                                    {0x7f000000, 8}, {0xa9fe0000, 16}, {0x64400000, 10}};
  return std::ranges::any_of(kNetworks, [address](const auto& network) {
    return (address ^ network.first) >> (32 - network.second) == 0;
  });
}

bool may_be_public(const sockaddr_storage& address) {
  if (raft::net::is_wildcard(address)) return true;
  if (address.ss_family == AF_INET)
    return !is_private_ipv4(ntohl(reinterpret_cast<const sockaddr_in&>(address).sin_addr.s_addr));

  const uint8_t first_byte = reinterpret_cast<const sockaddr_in6&>(address).sin6_addr.s6_addr[0];
  return (first_byte & 0xe0) == 0x20;  // global unicast
}

}  // namespace

std::string unprotected_address_warning(const std::string& listening_on,
                                        const vfs::OpenParameters& parameters) {
  const Result<raft::net::Address> address = raft::net::parse_address(listening_on);
  sockaddr_storage numeric{};
  if (parameters.tls || !address.is_ok() || !raft::net::numeric_socket_address(*address, numeric)) return "";
  if (!may_be_public(numeric)) return "";

  return "the node has no key, so anyone who can reach " + listening_on +
         " can read and change all data; add --tls with a key from 'dqlite-ctl key', or --tls off if a firewall protects the port";
}

std::string short_timeout_warning(const std::string& directory, const vfs::OpenParameters& parameters) {
  constexpr int kMinPlausibleMs = 1000;
  const int timeout_ms = parameters.timeout_ms.value_or(0);
  const std::string number = std::to_string(timeout_ms);
  if (timeout_ms == 0 || timeout_ms >= kMinPlausibleMs || vfs::environment_of(directory)["timeout"] != number)
    return "";

  return "--timeout " + number + " means " + number + " milliseconds, and the node remembers it; write " +
         number + "s for seconds, or " + number + "ms to confirm";
}

}  // namespace dqlite::extension
