#include "extension/client/host_connector.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <future>
#include <map>
#include <optional>
#include <system_error>

#include "codec/base/fork.h"
#include "codec/base/io/descriptor_table.h"
#include "codec/base/net/address.h"
#include "codec/base/net/socket_stream.h"

namespace dqlite::extension {
namespace {

using std::chrono::milliseconds;

constexpr milliseconds kHeadStart{250};  // how long each address is tried alone (RFC 8305, section 5)
constexpr int kSmallSegmentBytes = 536;  // fits the 576 bytes that every IPv4 host must accept

// The lookup runs on a thread of its own, because one that hangs cannot be cancelled.
Result<base::SocketAddresses> look_up(const base::Address& host, Clock::time_point deadline,
                                      const Cancel& is_cancelled) {
  if (base::numeric_socket_address(host)) return base::resolve_blocking(host);
  std::future<Result<base::SocketAddresses>> found;
  try {
    found = base::run_detached("dqlite-resolve", [host] { return base::resolve_blocking(host); });
  } catch (const std::system_error&) {
    return base::resolve_blocking(host);  // no thread can be started
  }
  while (true) {
    const Clock::time_point now = Clock::now();
    if (found.wait_until(std::min(deadline, now + kCancelInterval)) == std::future_status::ready)
      return found.get();
    if (now >= deadline)
      return Status(Code::kTimeout, "timed out resolving the host name '" + host.host + "'");
    if (is_cancelled()) return interrupted();
  }
}

// All attempts to connect to one host. The first that succeeds wins.
class Race {
 public:
  Race(std::string name, base::SocketAddresses addresses, PacketSize packets)
      : name_(std::move(name)), addresses_(std::move(addresses)), packets_(packets) {}

  Result<vfs::HeldDescriptor> run(Clock::time_point deadline, const Cancel& is_cancelled);

 private:
  void start_next();
  std::optional<vfs::HeldDescriptor> winner();
  void drop(size_t runner, int error);

  const std::string name_;
  const base::SocketAddresses addresses_;
  const PacketSize packets_;
  size_t next_ = 0;
  Clock::time_point next_at_;
  std::vector<pollfd> runners_;
  std::map<int, vfs::HeldDescriptor> sockets_;  // owns the descriptors of `runners_`
  int last_error_ = 0;
};

void Race::start_next() {
  const base::SocketAddress& address = addresses_[next_++];
  next_at_ = Clock::now() + kHeadStart;

  const base::NoFork no_fork;
  const int descriptor = base::open_socket(address.family(), SOCK_STREAM | SOCK_NONBLOCK);
  if (descriptor < 0) {
    last_error_ = errno;
    return;
  }

  if (packets_ == PacketSize::kSmall)
    (void)::setsockopt(descriptor, IPPROTO_TCP, TCP_MAXSEG, &kSmallSegmentBytes, sizeof(kSmallSegmentBytes));
  sockets_.emplace(descriptor, vfs::HeldDescriptor(descriptor));
  runners_.push_back({descriptor, POLLOUT, 0});
  const int rc = ::connect(descriptor, address.get(), address.length);
  if (rc != 0 && errno != EINPROGRESS) drop(runners_.size() - 1, errno);
}

void Race::drop(size_t runner, int error) {
  last_error_ = error;
  sockets_.erase(runners_[runner].fd);
  runners_.erase(runners_.begin() + static_cast<ptrdiff_t>(runner));
}

std::optional<vfs::HeldDescriptor> Race::winner() {
  for (size_t i = runners_.size(); i-- > 0;) {
    if (runners_[i].revents == 0) continue;
    int error = 0;
    socklen_t size = sizeof(error);
    ::getsockopt(runners_[i].fd, SOL_SOCKET, SO_ERROR, &error, &size);
    if (error == 0) return std::move(sockets_.at(runners_[i].fd));
    drop(i, error);
  }
  return std::nullopt;
}

Result<vfs::HeldDescriptor> Race::run(Clock::time_point deadline, const Cancel& is_cancelled) {
  while (true) {
    const Clock::time_point now = Clock::now();
    if (now >= deadline) return Status(Code::kTimeout, "timed out connecting to " + name_);
    if (next_ < addresses_.size() && (runners_.empty() || now >= next_at_)) {
      start_next();
      continue;
    }
    if (runners_.empty()) {
      return Status(Code::kNoQuorum, "cannot connect to " + name_ + ": " + std::strerror(last_error_));
    }
    Clock::time_point until = std::min(deadline, now + kCancelInterval);
    if (next_ < addresses_.size()) until = std::min(until, next_at_);
    const auto wait = std::chrono::ceil<milliseconds>(until - now);
    if (::poll(runners_.data(), runners_.size(), static_cast<int>(wait.count())) > 0) {
      if (std::optional<vfs::HeldDescriptor> socket = winner()) return std::move(*socket);
    }
    if (is_cancelled()) return interrupted();
  }
}

}  // namespace

Result<vfs::HeldDescriptor> connect_to(const std::string& address, Clock::time_point deadline,
                                       const Cancel& is_cancelled, PacketSize packets) {
  DQLITE_TRY_VALUE(const std::string whole, base::complete_address(address));
  const Result<base::Address> host = base::parse_address(whole);
  DQLITE_TRY_VALUE(base::SocketAddresses addresses, look_up(*host, deadline, is_cancelled));
  return connect_to_any(whole, std::move(addresses), deadline, is_cancelled, packets);
}

Result<vfs::HeldDescriptor> connect_to_any(const std::string& name, base::SocketAddresses addresses,
                                           Clock::time_point deadline, const Cancel& is_cancelled,
                                           PacketSize packets) {
  return Race(name, std::move(addresses), packets).run(deadline, is_cancelled);
}

Status wait_or_cancel(int socket, short events, const std::string& name, Deadline deadline,
                      const Cancel& is_cancelled) {
  while (Clock::now() < deadline) {
    if (base::wait_for_socket(socket, events, std::min(deadline, Clock::now() + kCancelInterval)))
      return Status::ok();
    if (is_cancelled()) return interrupted();
  }
  return {Code::kTimeout, "timed out waiting for a response from " + name};
}

}  // namespace dqlite::extension
