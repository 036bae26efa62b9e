#include "raft/net/listener.h"

#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cerrno>
#include <chrono>
#include <cstring>
#include <thread>
#include <utility>

#include "codec/base/io/descriptor_table.h"
#include "codec/base/log/log_queue.h"

namespace dqlite::raft::net {

namespace {

constexpr int kBacklog = 128;
constexpr int kAcceptedAtOnce = 64;  // the loop then continues with its other work
// The time that the node's previous process may take to end. It closes its files one after the other: the
// lock on the directory first, the listening socket later.
constexpr std::chrono::seconds kOthersEnd{2};
constexpr std::chrono::milliseconds kPause{10};

Status cannot_listen(const base::Address& address, int error) {
  if (error == EADDRINUSE) {
    return {Code::kBusy,
            "cannot listen on " + address.text() +
                ": address already in use; choose another listen= address, or stop the process that "
                "is using it"};
  }
  return {Code::kInvalid, "cannot listen on " + address.text() + ": " + std::strerror(error)};
}

bool has_run_out(int error) {
  return error == EMFILE || error == ENFILE || error == ENOMEM || error == ENOBUFS;
}

}  // namespace

int open_listening_socket(const base::SocketAddress& address, int backlog, bool is_ipv6_only) {
  const int descriptor = base::open_socket(address.family(), SOCK_STREAM | SOCK_NONBLOCK);
  if (descriptor < 0) return -1;
  const int on = 1;  // connections of an earlier process may linger at the port
  if (::setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on)) == 0 &&
      (!is_ipv6_only || ::setsockopt(descriptor, IPPROTO_IPV6, IPV6_V6ONLY, &on, sizeof(on)) == 0) &&
      ::bind(descriptor, address.get(), address.length) == 0 && ::listen(descriptor, backlog) == 0)
    return descriptor;
  base::close_descriptor(descriptor);
  return -1;
}

Status Listener::open(const base::Address& address, const base::SocketAddress& socket_address,
                      base::Address& bound) {
  const auto deadline = std::chrono::steady_clock::now() + kOthersEnd;
  Status status = bind_and_listen(address, socket_address);
  while (status.code() == Code::kBusy && std::chrono::steady_clock::now() < deadline) {
    std::this_thread::sleep_for(kPause);
    status = bind_and_listen(address, socket_address);
  }
  if (status) status = begin_polling();
  bound = address;
  if (status) {
    bound.port = base::SocketAddress::local_end(descriptor_).port();
  } else {
    close();  // the caller may try the name's next address
  }
  return status;
}

Status Listener::open_ipv6(uint16_t port) {
  const base::Address address{"::", port};
  DQLITE_TRY(bind_and_listen(address, *base::numeric_socket_address(address), true));

  Status polling = begin_polling();
  if (!polling.is_ok()) close();
  return polling;
}

Status Listener::bind_and_listen(const base::Address& address, const base::SocketAddress& socket_address,
                                 bool is_ipv6_only) {
  const int descriptor = open_listening_socket(socket_address, kBacklog, is_ipv6_only);
  if (descriptor < 0) return cannot_listen(address, errno);
  descriptor_ = descriptor;
  context_.descriptors.add(descriptor_);
  return Status::ok();
}

Status Listener::begin_polling() {
  auto* poll = new uv_poll_t;
  const int code = uv_poll_init(context_.loop, poll, descriptor_);
  if (code != 0) {
    delete poll;
    return {Code::kIo, std::string("cannot poll the listening socket: ") + uv_strerror(code)};
  }
  poll->data = this;
  poll_ = poll;
  is_pausing_ = true;
  tick();
  return Status::ok();
}

void Listener::tick() {
  if (poll_ == nullptr || !std::exchange(is_pausing_, false)) return;
  uv_poll_start(poll_, UV_READABLE, [](uv_poll_t* handle, int /*status*/, int /*events*/) {
    static_cast<Listener*>(handle->data)->accept_all();
  });
}

void Listener::accept_all() {
  for (int i = 0; i < kAcceptedAtOnce && poll_ != nullptr; i++) {
    const int arrived = base::accept_socket(descriptor_);
    if (arrived >= 0) {
      arrived_(arrived);
    } else if (has_run_out(errno)) {
      uv_poll_stop(poll_);
      is_pausing_ = true;
      return;
    } else if (errno == EAGAIN || errno == EWOULDBLOCK) {
      return;
    }
    // Any other error concerns that connection alone.
  }
}

void Listener::close() {
  if (poll_ != nullptr) {
    uv_close(reinterpret_cast<uv_handle_t*>(std::exchange(poll_, nullptr)),
             [](uv_handle_t* handle) { delete reinterpret_cast<uv_poll_t*>(handle); });
  }
  if (descriptor_ < 0) return;
  context_.descriptors.remove(descriptor_);
  base::close_descriptor(std::exchange(descriptor_, -1));
}

Ipv6Listener::Ipv6Listener(Context& context, Listener::Arrived arrived)
    : context_(context),
      listener_(context, std::move(arrived)),
      lookup_([this](const Result<base::Addresses>& found) {
        advertises_ipv6_ = found.is_ok() && base::has_only_ipv6(*found);
      }) {}

void Ipv6Listener::begin(uint16_t port, const base::Address& advertised) {
  const std::optional<base::SocketAddress> numeric = base::numeric_socket_address(advertised);
  if (!numeric) {
    pending_port_ = port;
    unresolved_name_ = advertised;
  } else if (numeric->family() == AF_INET6) {
    pending_port_ = port;
    advertises_ipv6_ = true;
    tick();
  }
}

void Ipv6Listener::tick() {
  listener_.tick();
  if (pending_port_ == 0) return;
  if (unresolved_name_ && lookup_.begin(context_.loop, *unresolved_name_).is_ok()) unresolved_name_.reset();
  if (!advertises_ipv6_ && !context_.has_ipv6_peer) return;

  const Status opened = listener_.open_ipv6(pending_port_);
  if (opened.is_ok()) {
    pending_port_ = 0;
  } else if (!std::exchange(has_logged_failure_, true)) {
    base::queue_log(opened.message());
  }
}

void Ipv6Listener::close() {
  pending_port_ = 0;
  listener_.close();
}

}  // namespace dqlite::raft::net
