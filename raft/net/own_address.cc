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
#include <system_error>
#include <vector>

#include "codec/base/io/descriptor_table.h"
#include "codec/base/io/small_file.h"
#include "codec/base/net/socket_address.h"
#include "codec/base/text/lists.h"
#include "codec/base/threads/worker.h"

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

base::SocketAddresses addresses_of(const base::Address& address) {
  const Result<base::SocketAddresses> found = base::resolve_blocking(address);
  return found ? *found : base::SocketAddresses();
}

// A wildcard address leads to this machine too, but the other nodes cannot use it.
bool can_advertise(const base::SocketAddress& address) {
  return !address.is_wildcard() && base::is_this_machine(address);
}

// Returns the name itself if all its addresses are this machine's, and else the one that is, as of a service
// with several machines. Empty if none is.
std::string own_host_in(const base::Address& address) {
  const base::SocketAddresses all = addresses_of(address);
  const auto own = std::find_if(all.begin(), all.end(), can_advertise);
  if (own == all.end()) return "";
  return std::all_of(all.begin(), all.end(), can_advertise) ? address.host : own->numeric().host;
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
    found.push_back({each.ifr_name, base::SocketAddress::copy_of(each.ifr_addr).numeric().host,
                     ipv4_number(each.ifr_addr), mask});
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
  constexpr size_t kMaskField = 7;
  const std::string routes = base::read_text_file("/proc/thread-self/net/route").value_or("");
  for (const std::string& line : base::parts_of(routes, "\n")) {
    const std::vector<std::string> fields = base::parts_of(line, " \t");
    if (fields.size() > kMaskField && fields[kMaskField] == "00000000") return fields[0];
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
                    base::Address{all.empty() ? "10.0.0.1" : all.front().host, port}.text());
}

// Returns the host from which packets to `target` would leave, or an empty text if there is no route. The zone of a link-local
// address is left out, because it has no meaning on another machine.
std::string source_host(const base::SocketAddress& target) {
  const std::optional<base::SocketAddress> source = base::source_towards(target);
  if (!source) return "";

  const std::string host = source->numeric().host;
  return host.substr(0, host.find('%'));
}

}  // namespace

Result<std::string> complete_listen_address(std::string_view typed) {
  const bool is_port = typed.size() > 1 && typed.front() == ':' &&
                       typed.find_first_not_of("0123456789", 1) == std::string_view::npos;
  return base::complete_address(is_port ? "0.0.0.0" + std::string(typed) : std::string(typed));
}

bool is_wildcard(const std::string& address) {
  const Result<base::Address> parsed = base::parse_address(address);
  return parsed && parsed->is_wildcard();
}

Result<std::string> guess_own_host(uint16_t port, const std::vector<base::Address>& members,
                                   const std::string& earlier) {
  for (const base::Address& member : members) {
    if (std::string own = member.port == port ? own_host_in(member) : ""; !own.empty()) return own;
  }
  if (!earlier.empty() && own_host_in({earlier, port}) == earlier) return earlier;
  if (std::ranges::contains(members, base::Address{earlier, port}) && !has_address_in_subnet_of(earlier))
    return earlier;
  for (const base::Address& member : members) {
    for (const base::SocketAddress& address : addresses_of(member)) {
      if (std::string source = source_host(address); !source.empty()) return source;
    }
  }
  return only_network_host(port);
}

namespace {

Status compare_machines(const std::string& target, const std::string& listen) {
  const Result<base::Address> own = base::parse_address(listen);
  const Result<base::Address> other = base::parse_address(target);
  if (!own || !other) return Status::ok();
  const Result<base::SocketAddresses> own_socket = base::resolve_blocking(*own);
  if (!own_socket || !own_socket->front().is_loopback()) return Status::ok();
  const Result<base::SocketAddresses> other_socket = base::resolve_blocking(*other);
  if (!other_socket || base::is_this_machine(other_socket->front())) return Status::ok();
  const std::string source = source_host(other_socket->front());
  if (source.empty()) return Status::ok();
  return {Code::kInvalid,
          formatted("{} is on another machine, which cannot reach this node at {}; stop this process, and "
                    "open the database with a network address of this machine, for example listen={}",
                    target, listen, base::Address{source, own->port}.text())};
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
