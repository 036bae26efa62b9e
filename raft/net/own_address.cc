#include "raft/net/own_address.h"

#include <arpa/inet.h>
#include <net/if.h>
#include <netinet/in.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <cstring>
#include <future>
#include <memory>
#include <system_error>
#include <vector>

#include "codec/base/io/descriptor_table.h"
#include "codec/base/text/lists.h"
#include "codec/base/threads/worker.h"
#include "raft/net/address.h"

namespace dqlite::raft::net {
namespace {

struct InterfaceAddress {
  std::string name;
  std::string host;
  in_addr_t number = 0;
  in_addr_t mask = 0;
};

in_addr_t ipv4_number(const sockaddr& address) {
  sockaddr_in copy{};
  std::memcpy(&copy, &address, sizeof(copy));
  return copy.sin_addr.s_addr;
}

std::string host_of(const sockaddr_storage& address) {
  return numeric_address(reinterpret_cast<const sockaddr&>(address)).host;
}

std::vector<sockaddr_storage> addresses_of(const Address& address) {
  const Result<std::vector<sockaddr_storage>> found = resolve_blocking(address);
  return found ? *found : std::vector<sockaddr_storage>();
}

bool is_this_machine(const sockaddr_storage& address) {
  return is_loopback(address) || source_towards(address) == host_of(address);
}

// Returns the name itself if all its addresses are this machine's, and else the one that is, as of a service
// with several machines. Empty if none is.
std::string own_host_in(const Address& address) {
  const std::vector<sockaddr_storage> all = addresses_of(address);
  const auto own = std::find_if(all.begin(), all.end(), is_this_machine);
  if (own == all.end()) return "";
  return std::all_of(all.begin(), all.end(), is_this_machine) ? address.host : host_of(*own);
}

// Uses the ioctls of netdevice(7). getifaddrs() needs AF_NETLINK, which hardened services do not have.
std::vector<InterfaceAddress> network_addresses() {
  constexpr size_t kMostAddresses = 1024;
  std::vector<ifreq> all(kMostAddresses);
  ifconf list{};
  list.ifc_len = static_cast<int>(all.size() * sizeof(ifreq));
  list.ifc_req = all.data();
  const int descriptor = base::open_socket(AF_INET, SOCK_DGRAM);
  if (descriptor < 0) return {};
  all.resize(::ioctl(descriptor, SIOCGIFCONF, &list) == 0 ? static_cast<size_t>(list.ifc_len) / sizeof(ifreq)
                                                          : 0);
  std::erase_if(all, [descriptor](ifreq copy) {
    return ::ioctl(descriptor, SIOCGIFFLAGS, &copy) != 0 ||
           (copy.ifr_flags & (IFF_UP | IFF_LOOPBACK)) != IFF_UP;
  });
  std::vector<InterfaceAddress> found;
  found.reserve(all.size());
  for (const ifreq& each : all) {
    ifreq copy = each;
    const in_addr_t mask =
        ::ioctl(descriptor, SIOCGIFNETMASK, &copy) == 0 ? ipv4_number(copy.ifr_netmask) : INADDR_NONE;
    found.push_back({each.ifr_name, numeric_address(each.ifr_addr).host, ipv4_number(each.ifr_addr), mask});
  }
  base::close_descriptor(descriptor);
  return found;
}

bool has_address_in_subnet_of(const std::string& host) {
  in_addr parsed{};
  if (::inet_pton(AF_INET, host.c_str(), &parsed) != 1) return false;
  return std::ranges::any_of(network_addresses(), [&](const InterfaceAddress& each) {
    return ((each.number ^ parsed.s_addr) & each.mask) == 0;
  });
}

// A line of the file has the interface, the destination, five more fields and the mask (route(8)).
std::string default_interface() {
  const std::unique_ptr<FILE, int (*)(FILE*)> routes(std::fopen("/proc/thread-self/net/route", "re"),
                                                     std::fclose);
  char line[256];
  while (routes != nullptr && std::fgets(line, sizeof(line), routes.get()) != nullptr) {
    char name[IF_NAMESIZE];
    char mask[9];
    if (std::sscanf(line, "%15s %*s %*s %*s %*s %*s %*s %8s", name, mask) == 2 &&
        std::string_view(mask) == "00000000")
      return name;
  }
  return "";
}

Result<std::string> only_network_host(uint16_t port) {
  const std::vector<InterfaceAddress> all = network_addresses();
  std::vector<InterfaceAddress> likely = all;
  if (all.size() > 1)
    std::erase_if(likely,
                  [name = default_interface()](const InterfaceAddress& each) { return each.name != name; });
  if (likely.size() == 1) return likely.front().host;
  const std::string hosts = base::join(all, ", ", &InterfaceAddress::host);
  return Status(Code::kInvalid,
                "cannot choose an address to advertise: this machine has " +
                    (all.empty() ? "no IPv4 network address" : "the addresses " + hosts) +
                    "; specify the address at which the other nodes reach it, for example advertise=" +
                    Address{all.empty() ? "10.0.0.1" : all.front().host, port}.text());
}

std::string host_text(const sockaddr_storage& address) {
  char text[INET6_ADDRSTRLEN] = "";
  const void* host = address.ss_family == AF_INET
                         ? static_cast<const void*>(&reinterpret_cast<const sockaddr_in&>(address).sin_addr)
                         : &reinterpret_cast<const sockaddr_in6&>(address).sin6_addr;
  ::inet_ntop(address.ss_family, host, text, sizeof(text));
  return text;
}

}  // namespace

Result<std::string> complete_listen_address(std::string_view typed) {
  const bool is_port = typed.size() > 1 && typed.front() == ':' &&
                       typed.find_first_not_of("0123456789", 1) == std::string_view::npos;
  return complete_address(is_port ? "0.0.0.0" + std::string(typed) : std::string(typed));
}

bool is_wildcard(const std::string& address) {
  const Result<Address> parsed = parse_address(address);
  sockaddr_storage numeric{};
  return parsed && numeric_socket_address(*parsed, numeric) && is_wildcard(numeric);
}

Result<std::string> guess_own_host(uint16_t port, const std::vector<Address>& members,
                                   const std::string& earlier) {
  for (const Address& member : members) {
    if (std::string own = member.port == port ? own_host_in(member) : ""; !own.empty()) return own;
  }
  if (!earlier.empty() && own_host_in({earlier, port}) == earlier) return earlier;
  if (std::ranges::count(members, Address{earlier, port}) != 0 && !has_address_in_subnet_of(earlier))
    return earlier;
  for (const Address& member : members) {
    for (const sockaddr_storage& address : addresses_of(member)) {
      if (std::string source = source_towards(address); !source.empty()) return source;
    }
  }
  return only_network_host(port);
}

std::string source_towards(const sockaddr_storage& target) {
  const int descriptor = base::open_socket(target.ss_family, SOCK_DGRAM);
  if (descriptor < 0) return "";
  sockaddr_storage source{};
  socklen_t size = sizeof(source);
  // To connect a datagram socket sends nothing: it only looks up the route.
  const bool known = ::connect(descriptor, reinterpret_cast<const sockaddr*>(&target), sizeof(target)) == 0 &&
                     ::getsockname(descriptor, reinterpret_cast<sockaddr*>(&source), &size) == 0;
  base::close_descriptor(descriptor);
  return known ? host_text(source) : "";
}

namespace {

Status compare_machines(const std::string& target, const std::string& listen) {
  const Result<Address> own = parse_address(listen);
  const Result<Address> other = parse_address(target);
  if (!own || !other) return Status::ok();
  const Result<std::vector<sockaddr_storage>> own_socket = resolve_blocking(*own);
  if (!own_socket || !is_loopback(own_socket->front())) return Status::ok();
  const Result<std::vector<sockaddr_storage>> other_socket = resolve_blocking(*other);
  if (!other_socket || is_loopback(other_socket->front())) return Status::ok();
  const std::string source = source_towards(other_socket->front());
  if (source.empty() || source == host_text(other_socket->front())) return Status::ok();
  return {Code::kInvalid,
          target + " is on another machine, which cannot reach this node at " + listen +
              "; stop this process, and open the database with a network address of this machine, "
              "for example listen=" +
              Address{source, own->port}.text()};
}

}  // namespace

// The resolver has no time-out of ours, so another thread waits for it.
Status check_reachable_from(const std::string& target, const std::string& listen, Deadline deadline) {
  std::future<Status> answer;
  try {
    answer =
        base::run_detached("dqlite-resolve", [target, listen] { return compare_machines(target, listen); });
  } catch (const std::system_error&) {
    return Status::ok();
  }
  return answer.wait_until(deadline) == std::future_status::ready ? answer.get() : Status::ok();
}

}  // namespace dqlite::raft::net
