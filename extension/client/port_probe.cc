#include "extension/client/port_probe.h"

#include <poll.h>
#include <sys/socket.h>

#include <array>
#include <string_view>

#include "extension/client/host_connector.h"

namespace dqlite::extension {

PortOwner probe_port(const std::string& address, Deadline deadline, const Cancel& is_cancelled) {
  // The version of the client protocol, and a LEADER request. Its unused body has the empty line at which an HTTP server
  // answers.
  constexpr std::string_view kRequest("\1\0\0\0\0\0\0\0\1\0\0\0\0\0\0\0\r\n\r\n\0\0\0\0", 24);
  const Result<vfs::HeldDescriptor> socket = connect_to(address, deadline, is_cancelled);
  if (socket.status().code() == Code::kInvalid) return PortOwner::kInvalid;
  if (!socket) return socket.status().code() == Code::kNoQuorum ? PortOwner::kNobody : PortOwner::kSilent;
  PortOwner owner = PortOwner::kSilent;
  if (::send(socket->number(), kRequest.data(), kRequest.size(), MSG_NOSIGNAL) < 0 ||
      wait_or_cancel(socket->number(), POLLIN, address, deadline, is_cancelled)) {
    std::array<char, 5> head{};
    (void)::recv(socket->number(), head.data(), head.size(), 0);
    owner = std::string_view(head.data(), head.size()) == "HTTP/" ? PortOwner::kHttp : PortOwner::kOther;
  }
  return owner;
}

}  // namespace dqlite::extension
