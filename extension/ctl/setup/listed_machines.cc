#include "extension/ctl/setup/listed_machines.h"

#include <netdb.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

namespace dqlite::ctl {
namespace {

// Longer than the first retransmission of a lost packet.
constexpr int kConnectTimeoutMs = 2000;

bool accepts_connection(const addrinfo& address) {
  const int socket = ::socket(address.ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  if (socket < 0) return false;

  pollfd event{socket, POLLOUT, 0};
  const bool has_begun = ::connect(socket, address.ai_addr, address.ai_addrlen) == 0 || errno == EINPROGRESS;
  const bool is_connected =
      has_begun && ::poll(&event, 1, kConnectTimeoutMs) == 1 && event.revents == POLLOUT;
  ::close(socket);
  return is_connected;
}

bool is_own_address(const addrinfo& address) {
  const int socket = ::socket(address.ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
  if (socket < 0) return false;

  const bool is_own = ::bind(socket, address.ai_addr, address.ai_addrlen) == 0 || errno == EADDRINUSE;
  ::close(socket);
  return is_own;
}

bool has_address(const launcher::HostAndPort& machine, bool (*matches)(const addrinfo&)) {
  addrinfo hints{};
  hints.ai_socktype = SOCK_STREAM;
  addrinfo* addresses = nullptr;
  if (::getaddrinfo(machine.host.c_str(), std::to_string(machine.port).c_str(), &hints, &addresses) != 0)
    return false;

  const addrinfo* each = addresses;
  while (each != nullptr && !matches(*each)) each = each->ai_next;
  const bool is_found = each != nullptr;
  ::freeaddrinfo(addresses);
  return is_found;
}

}  // namespace

bool includes_this_machine(const std::vector<launcher::HostAndPort>& machines) {
  return std::ranges::any_of(
      machines, [](const launcher::HostAndPort& each) { return has_address(each, is_own_address); });
}

std::string first_running_machine(const std::vector<launcher::HostAndPort>& machines) {
  for (const launcher::HostAndPort& machine : machines) {
    if (has_address(machine, accepts_connection)) return machine.text();
  }
  return "";
}

}  // namespace dqlite::ctl
