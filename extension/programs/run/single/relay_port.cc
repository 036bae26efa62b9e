#include "extension/programs/run/single/relay_port.h"

#include <sys/epoll.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <utility>

#include "extension/programs/run/messages.h"

namespace dqlite::launcher {
namespace {

// Further connections wait in the listener's backlog.
constexpr size_t kMaxHeldConnections = 1024;
// Fewer failures are no reason for a warning, because a program that has just lost its lock may still be exiting.
constexpr int kListenFailuresBeforeWarning = 5;

std::string explain_listen_failure(int error, const ForwardRule& rule) {
  const std::string cause = std::strerror(error);
  if (error == EADDRINUSE) {
    return cause + "; unless another waiting dqlite-run has the port, stop the process that has it" +
           (rule.is_mapped() ? "; if that is the program, put its port last in --forward" : "");
  }
  if (error == EACCES) return cause + "; use a port above 1023, or grant CAP_NET_BIND_SERVICE";
  return cause + "; give --forward an address of this machine, or omit the host";
}

}  // namespace

// --- inputs ---

void RelayPort::follow(const ForwardRoute& route, const std::vector<uint64_t>& returned) {
  for (auto& [client, connection] : connections_) {
    if (!returned.empty() && connection.take_back(returned)) held_.insert(client);
  }

  const ForwardRoute previous = std::exchange(route_, route);
  if (previous.epoch != 0 && route.epoch != previous.epoch) {
    for (auto& [client, connection] : connections_) connection.handle_new_holder(context_.now);
  }

  const bool is_new_target = route.epoch != previous.epoch || route.target != previous.target;
  if (is_new_target) {
    target_.reset(route.target);
    const bool has_files = route.target.is_local && !context_.barrier_path.empty();
    barrier_ = has_files ? std::make_shared<RelayBarrier>(context_.epoll, context_.barrier_path) : nullptr;
    barriers_.push_back(barrier_);
    std::erase_if(barriers_, [](const auto& each) { return each.expired(); });
  }
  listen_on(route.listen);

  if (is_new_target) {
    for (const int client : held_) target_.note_client(client);
  }
  connect_held();
  report_target();
}

void RelayPort::stop(std::vector<uint64_t>& returned) {
  is_stopping_ = true;
  listen_on({});
  for (const int client : has_no_program() ? std::exchange(held_, {}) : std::set<int>()) {
    returned.push_back(connections_.at(client).give_back());
    connections_.erase(client);
  }
  tick();
}

void RelayPort::handle_event(int socket) {
  if (socket == RelayBarrier::kEventKey) return read_barriers();
  if (socket == listener_) may_accept_ = true;
  if (connections_.contains(socket)) advance(socket);
  if (target_.is_probe(socket)) connect_held();
}

void RelayPort::tick() {
  for (auto next = connections_.begin(); next != connections_.end();) {
    const auto& [client, connection] = *next++;
    if (connection.needs_tick()) advance(client);
  }
  connect_held();

  for (auto each = connections_.begin(); each != connections_.end();) {
    const bool ends = each->second.must_end(context_.now, is_stopping_);
    if (ends) held_.erase(each->first);
    each = ends ? connections_.erase(each) : std::next(each);
  }
  report_target();
}

// --- connections ---

// Called when the launcher exits, so that no further route will arrive.
bool RelayPort::has_no_program() const {
  const bool is_closed = route_.is_program_stopping || !target_.open_address();
  return !route_.target.is_set() || (route_.target.is_local && is_closed);
}

void RelayPort::read_barriers() {
  for (const std::weak_ptr<RelayBarrier>& each : barriers_) {
    const std::shared_ptr<RelayBarrier> barrier = each.lock();
    for (const int client : barrier != nullptr ? barrier->read_answer() : std::vector<int>()) {
      if (connections_.contains(client)) advance(client);
    }
  }
}

void RelayPort::advance(int client) {
  RelayConnection& connection = connections_.at(client);
  if (const std::optional<Deadline> began_at = connection.finish_attempt(context_.now))
    target_.note_failure(*began_at);

  const bool is_open = connection.handle_event(context_.now);
  if (is_open && connection.is_held()) {
    held_.insert(client);
    return;
  }
  held_.erase(client);
  if (is_open) return;

  if (const uint16_t port = connection.port_in_time_wait()) target_.note_closed(port, context_.now);
  connections_.erase(client);
}

void RelayPort::connect_held() {
  if (held_.empty()) {
    // The program has the port, so no further client can arrive.
    if (!listen_address_.is_set()) return target_.reset({});
    // A probe without a client reaches the program as an empty connection. The manual allows that only for a mapped port.
    if (!rule_.is_mapped() && !target_.is_probing()) return;
  }

  std::optional<OutgoingSocket> probe = target_.probe(!held_.empty(), context_.now);
  const std::optional<base::SocketAddress>& address = target_.open_address();
  if (!address) return;

  for (const int client : held_) {
    RelayConnection& connection = connections_.at(client);
    if (connection.is_connecting()) continue;

    if (!probe) probe.emplace(target_.connect(*address, context_.now));
    connection.connect(std::move(*probe), route_, barrier_);
    probe.reset();
  }

  // Many servers log a reset as an error.
  if (probe) set_reset_on_close(probe->descriptor(), false);
}

void RelayPort::report_target() {
  const std::optional<ForwardFailure> failure = target_.lasting_failure(context_.now);
  if (failure && !route_.is_program_stopping) {
    const bool is_new = target_problem_.empty();
    target_problem_ = explain_forward_failure(rule_, route_.target, *failure);
    if (is_new) print_warning(target_problem_);
    return;
  }

  const std::optional<base::SocketAddress>& address = target_.open_address();
  if (address && !target_problem_.empty())
    print_problem(LOG_INFO, "forwarding to " + address->text() + " works now");
  target_problem_.clear();
}

const std::string& RelayPort::problem() const {
  if (rule_.is_mapped() && !listen_problem_.empty()) return listen_problem_;
  return target_problem_;
}

// --- the listener ---

// A failure is retried at the next command and not by a timer, because only a fresh answer shows that the port may be taken.
void RelayPort::listen_on(const base::Address& address) {
  if (address != listen_address_) {
    close_listener();
    listen_address_ = address;
    listen_lookup_ = HostLookup(address);
    listen_failures_ = 0;
  }
  listen_problem_.clear();
  if (listener_ >= 0 || !address.is_set()) return;

  // An address that was open may now lead to the new listener.
  const Status opened = open_listener();
  if (opened.is_ok()) return target_.reset(route_.target);

  listen_lookup_.refresh();
  if (++listen_failures_ < kListenFailuresBeforeWarning) return;

  listen_problem_ = "cannot listen on " + address.text() + " for --forward: " + opened.message();
  if (!std::exchange(has_warned_of_port_, true)) print_warning(listen_problem_);
}

Status RelayPort::open_listener() {
  const base::SocketAddresses& addresses = listen_lookup_.addresses();
  if (addresses.empty()) return {Code::kNotFound, "the name does not resolve; correct it, or omit the host"};

  const int socket = bind_tcp_socket(addresses);
  if (socket < 0 || ::listen(socket, SOMAXCONN) != 0) {
    const int error = errno;
    if (socket >= 0) ::close(socket);
    return {Code::kRefused, explain_listen_failure(error, rule_)};
  }

  listener_ = socket;
  context_.listeners.push_back(base::SocketAddress::local_end(listener_));
  watch_socket(context_.epoll, listener_, EPOLLIN | EPOLLET, listener_);
  return Status::ok();
}

void RelayPort::close_listener() {
  if (listener_ < 0) return;

  may_accept_ = true;
  accept_up_to(held_.size() + SOMAXCONN);
  may_accept_ = false;
  std::erase(context_.listeners, base::SocketAddress::local_end(listener_));
  ::close(std::exchange(listener_, -1));
}

void RelayPort::accept_connections() {
  const size_t held_before = held_.size();
  accept_up_to(kMaxHeldConnections);
  if (held_.size() > held_before) connect_held();
}

void RelayPort::accept_up_to(size_t max_held) {
  while (may_accept_ && held_.size() < max_held && connections_.size() < context_.max_connections) {
    const int client = ::accept4(listener_, nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (client < 0) {
      may_accept_ = errno != EAGAIN;
      return;
    }

    connections_.try_emplace(client, context_.epoll, client, context_.now);
    held_.insert(client);
    target_.note_client(client);
  }
}

}  // namespace dqlite::launcher
