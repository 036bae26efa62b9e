#include "raft/net/route.h"

#include <arpa/inet.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <future>
#include <system_error>
#include <vector>

#include "codec/base/worker.h"
#include "raft/net/address.h"

namespace dqlite::raft::net {

namespace {

std::string host_text(const sockaddr_storage& address) {
  char text[INET6_ADDRSTRLEN] = "";
  const void* host = address.ss_family == AF_INET
                         ? static_cast<const void*>(&reinterpret_cast<const sockaddr_in&>(address).sin_addr)
                         : &reinterpret_cast<const sockaddr_in6&>(address).sin6_addr;
  ::inet_ntop(address.ss_family, host, text, sizeof(text));
  return text;
}

}  // namespace

std::string source_towards(const sockaddr_storage& target) {
  const int descriptor = ::socket(target.ss_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  if (descriptor < 0) return "";
  sockaddr_storage source{};
  socklen_t size = sizeof(source);
  // To connect a datagram socket sends nothing: it only looks up the route.
  const bool known = ::connect(descriptor, reinterpret_cast<const sockaddr*>(&target), sizeof(target)) == 0 &&
                     ::getsockname(descriptor, reinterpret_cast<sockaddr*>(&source), &size) == 0;
  ::close(descriptor);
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
