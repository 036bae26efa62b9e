#include "extension/programs/run/single/relay_port.h"

#include <sys/epoll.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <utility>

#include "codec/base/text/lists.h"
#include "codec/forwarder_socket.h"
#include "extension/programs/run/messages.h"
#include "extension/programs/run/supervisor/process_setup.h"

namespace dqlite::launcher {
namespace {

// Further connections wait in the listener's backlog.
constexpr size_t kMaxHeldConnections = 1024;
// If this were as large, peers without the key could keep all visitors in that backlog.
constexpr size_t kMaxHeldForwarders = kMaxHeldConnections / 2;
// Fewer failures are no reason for a warning, because a program that has just lost its lock may still be exiting.
constexpr int kListenFailuresBeforeWarning = 5;
// Both count from the beginning of a stop. Most programs have closed their port two seconds after SIGTERM, and have said goodbye on
// their streams a second later.
constexpr auto kStopHoldTime = kSettleTime + std::chrono::seconds(2);
constexpr auto kStopStreamTime = kStopHoldTime + std::chrono::seconds(1);

// The waits of one kind that have lasted for kLongWait.
class LongWaits {
 public:
  explicit LongWaits(Deadline now) : now_(now) {}

  void add(Deadline since) {
    if (now_ < since + kLongWait) return;

    count_++;
    longest_ = std::max(longest_, now_ - since);
  }

  [[nodiscard]] bool empty() const { return count_ == 0; }
  // Returns a text such as "2 responses have waited for up to 5 s".
  [[nodiscard]] std::string text(const std::string& noun) const {
    const std::string seconds = std::to_string(longest_ / std::chrono::seconds(1)) + " s";
    if (count_ == 1) return "1 " + noun + " has waited for " + seconds;
    return formatted("{} {}s have waited for up to {}", count_, noun, seconds);
  }

 private:
  const Deadline now_;
  size_t count_ = 0;
  Clock::duration longest_{};
};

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
  const bool is_stopping = route.is_program_stopping && !route.target.may_be_relay;
  const bool needs_reset = is_new_target || is_stopping != stopping_since_.has_value();
  if (needs_reset) {
    stopping_since_ = is_stopping ? std::optional(context_.now) : std::nullopt;
    streams_end_at_ = is_stopping ? context_.now + kStopStreamTime : Deadline::max();
    reset_target();
  }
  if (is_new_target) {
    const bool has_files = route.target.is_local && !context_.barrier_path.empty();
    barrier_ = has_files ? std::make_shared<RelayBarrier>(context_.epoll, context_.barrier_path) : nullptr;
    barriers_.push_back(barrier_);
    std::erase_if(barriers_, [](const auto& each) { return each.expired(); });
  }
  listen_on(route.listen);

  // Between two runs, another launcher of this machine may have taken the inlet's path.
  const bool takes_tls = route.own_port_id != 0 && context_.key.keyring() != nullptr;
  if (!takes_tls || route.epoch != previous.epoch) inlet_.close();
  if (takes_tls) inlet_.open(codec::forwarder_socket_path(context_.directory, route.own_port_id));

  if (needs_reset) {
    for (const int client : held_) target_.note_client(client);
  }
  connect_held();
  report_target();
}

// The manual allows an empty connection to the program only for a mapped port.
void RelayPort::reset_target() {
  target_.reset(route_.target, /*must_accept=*/stopping_since_ && rule_.is_mapped());
}

void RelayPort::stop(std::vector<uint64_t>& returned) {
  listen_on({});
  inlet_.close();
  for (const int client : has_no_program() ? std::exchange(held_, {}) : std::set<int>()) {
    returned.push_back(connections_.at(client).give_back());
    erase(connections_.find(client));
  }
  for (auto& [client, connection] : connections_) connection.begin_exit(context_.now);
  tick();
}

void RelayPort::handle_event(int socket) {
  if (socket == RelayBarrier::kEventKey) return read_barriers();
  if (socket == RelayInlet::kEventKey) return inlet_.note_event();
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

  // This happens only once, because a program that ignores the signal may serve further streams.
  const bool ends_streams = context_.now >= streams_end_at_;
  if (ends_streams) streams_end_at_ = Deadline::max();

  for (auto each = connections_.begin(); each != connections_.end();) {
    RelayConnection& connection = each->second;
    const bool ends = connection.must_end(context_.now) || (ends_streams && connection.is_open_stream());
    each = ends ? erase(each) : std::next(each);
  }
  report_target();
  report_waits();
}

bool RelayPort::needs_ticks() const {
  return has_connections() || may_accept_ || inlet_.may_take() || target_.is_probing() || !waits_.empty();
}

bool RelayPort::has_settled() const {
  if (!route_.is_program_stopping) return false;
  if (!stopping_since_ || context_.now >= *stopping_since_ + kSettleTime) return true;

  return std::ranges::none_of(connections_, [this](const auto& each) {
    return each.second.is_unanswered_since(context_.now - kSettleTime, context_.now);
  });
}

// --- connections ---

RelayPort::Connections::iterator RelayPort::erase(Connections::iterator connection) {
  held_.erase(connection->first);
  context_.connections--;
  return connections_.erase(connection);
}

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

  const bool was_in_handshake = connection.is_in_handshake();
  const bool is_open = connection.handle_event(context_.now);
  if (is_open && connection.is_held()) {
    held_.insert(client);
    if (was_in_handshake && !connection.is_in_handshake()) connect_held();
    return;
  }
  held_.erase(client);
  if (is_open) return;

  if (const uint16_t port = connection.port_in_time_wait()) target_.note_closed(port, context_.now);
  erase(connections_.find(client));
}

void RelayPort::connect_held() {
  if (held_.empty()) {
    // The program has the port, so no further client can arrive.
    if (!listen_address_.is_set()) return target_.reset({});
    // A probe without a client reaches the program as an empty connection. The manual allows that only for a mapped port.
    if (!rule_.is_mapped() && !target_.is_probing()) return;
  }

  if (stopping_since_ && (held_.empty() || context_.now < *stopping_since_ + kStopHoldTime)) return;

  std::optional<TargetSocket> probe = target_.probe(!held_.empty(), context_.now);
  const std::optional<base::SocketAddress>& address = target_.open_address();
  if (!address) return;

  for (const int client : held_) {
    RelayConnection& connection = connections_.at(client);
    if (connection.is_connecting() || connection.is_in_handshake()) continue;

    if (!probe) probe.emplace(target_.connect(*address, context_.now));
    connection.connect(std::move(*probe), route_, barrier_);
    probe.reset();
  }

  if (probe) probe->end_unused();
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
  if (rule_.is_mapped() && !listen_problem().empty()) return listen_problem();
  return target_problem_;
}

// --- long waits ---

void RelayPort::report_waits() {
  LongWaits held(context_.now);
  LongWaits responses(context_.now);
  size_t streams = 0;
  for (const auto& [client, connection] : connections_) {
    if (connection.is_held() && !connection.is_in_handshake()) held.add(connection.accepted_at());
    if (const std::optional<Deadline> since = connection.awaits_files_since()) responses.add(*since);
    if (connection.is_open_stream()) streams++;
  }

  std::vector<std::string> texts;
  const size_t open = connections_.size() - held_.size();
  if (stopping_since_ && context_.now >= *stopping_since_ + kLongWait && open != 0) {
    texts.push_back("the stopping program has " + std::to_string(open) +
                    (open == 1 ? " open connection" : " open connections") +
                    (streams == 0 ? "" : " (event streams and WebSockets: " + std::to_string(streams) + ")"));
  }
  if (!held.empty()) texts.push_back(held.text("connection") + ", because " + hold_cause());
  if (!responses.empty()) texts.push_back(responses.text("response") + ", because files are being stored");
  if (std::string backlog = backlog_wait(); !backlog.empty()) texts.push_back(std::move(backlog));

  waits_ = texts.empty()
               ? ""
               : "on port " + std::to_string(rule_.listen.port) + ", " + base::join(texts, ", and ");
}

std::string RelayPort::hold_cause() const {
  if (!route_.target.is_set()) return "the program has not started";
  if (stopping_since_) return "the program is stopping";
  if (route_.target.is_local) return "the program has not opened its port";
  return route_.target.text() + " does not answer";
}

// Returns an empty text unless the listener has had connections for long that it has no descriptor for.
std::string RelayPort::backlog_wait() {
  const bool is_full = context_.connections >= context_.max_connections;
  if (!may_accept_ || !(is_full || accept_error_ != 0) || !is_readable(listener_)) {
    backlog_since_.reset();
    return "";
  }

  if (!backlog_since_) backlog_since_ = context_.now;
  if (context_.now < *backlog_since_ + kLongWait) return "";

  std::string text = is_full
                         ? formatted(
                               "new connections wait, because the forwarder's limit of {} descriptors allows "
                               "only {} connections; raise LimitNOFILE= of the service, or ulimit -Hn",
                               context_.descriptor_limit, context_.max_connections)
                         : std::string("new connections wait, because the forwarder cannot accept them: ") +
                               std::strerror(accept_error_);
  if (!std::exchange(has_warned_of_backlog_, true)) print_warning(text);
  return text;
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
  if (opened.is_ok()) return reset_target();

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
  accept_forwarders();
}

void RelayPort::accept_forwarders() {
  while (held_.size() < kMaxHeldForwarders && context_.connections < context_.max_connections) {
    const std::optional<RelayInlet::Arrival> arrival = inlet_.take();
    if (!arrival) return;

    add_connection(arrival->socket).begin_handshake(context_.key.keyring(), arrival->first_bytes);
  }
}

RelayConnection& RelayPort::add_connection(int client) {
  context_.connections++;
  held_.insert(client);
  target_.note_client(client);
  return connections_.try_emplace(client, context_.epoll, client, context_.now).first->second;
}

void RelayPort::accept_up_to(size_t max_held) {
  while (may_accept_ && held_.size() < max_held && context_.connections < context_.max_connections) {
    const int client = ::accept4(listener_, nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC);
    accept_error_ = client < 0 ? errno : 0;
    if (client < 0) {
      may_accept_ = errno != EAGAIN;
      return;
    }

    add_connection(client);
  }
}

}  // namespace dqlite::launcher
