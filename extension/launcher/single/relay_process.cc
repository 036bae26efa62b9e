#include "extension/launcher/single/relay_process.h"

#include <sys/epoll.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstring>
#include <map>
#include <set>
#include <utility>

#include "codec/fields.h"
#include "extension/launcher/messages.h"
#include "extension/launcher/single/relay_connection.h"
#include "extension/launcher/supervisor/process_setup.h"

namespace dqlite::launcher {
namespace {

// Held connections are retried, and timeouts are checked, this often.
constexpr std::chrono::milliseconds kRelayTick{100};
// Further connections wait in the listener's backlog.
constexpr size_t kMaxHeldConnections = 1024;
// Fewer failures are no reason for a warning, because a program that has just lost its lock may still be exiting.
constexpr int kListenFailuresBeforeWarning = 5;

// Returns how many connections fit. Each needs two descriptors; otherwise held connections could take them all.
size_t raise_relay_descriptor_limit() {
  constexpr rlim_t kReserved = 16;
  constexpr rlim_t kMax = rlim_t{1} << 20;

  rlimit limit{};
  ::getrlimit(RLIMIT_NOFILE, &limit);
  const rlimit raised{std::min(limit.rlim_max, kMax), limit.rlim_max};
  if (::setrlimit(RLIMIT_NOFILE, &raised) == 0) limit = raised;
  return static_cast<size_t>((std::max(limit.rlim_cur, kReserved + 2) - kReserved) / 2);
}

std::string explain_listen_failure(int error) {
  const std::string cause = std::strerror(error);
  if (error == EADDRINUSE)
    return cause + "; unless another waiting dqlite-run has the port, stop the process that has it";
  if (error == EACCES) return cause + "; use a port above 1023, or grant CAP_NET_BIND_SERVICE";
  return cause + "; give --forward an address of this machine, or only a port";
}

class PortRelay {
 public:
  PortRelay(int supervisor, int epoll) : supervisor_(supervisor), epoll_(epoll) {
    watch(supervisor_, EPOLLIN);
  }

  void run() {
    while (!is_stopping() || (!connections_.empty() && now_ < exit_at_)) {
      std::array<epoll_event, 64> events{};
      const bool needs_ticks = !connections_.empty() || may_accept_;
      const int timeout_ms = needs_ticks ? static_cast<int>(kRelayTick.count()) : -1;
      const int count = ::epoll_wait(epoll_, events.data(), events.size(), timeout_ms);
      now_ = Clock::now();

      // The listener comes first, so that a connection to itself is noticed before it carries bytes.
      const std::span ready(events.data(), static_cast<size_t>(std::max(count, 0)));
      for (const epoll_event& event : ready) may_accept_ |= event.data.fd == listener_;
      accept_connections(kMaxHeldConnections);

      for (const epoll_event& event : ready) handle_event(event.data.fd);
      if (now_ >= next_tick_at_) tick();
    }
  }

 private:
  [[nodiscard]] bool is_stopping() const { return exit_at_ != Deadline::max(); }

  void watch(int socket, uint32_t events) const {
    epoll_event event{};
    event.events = events;
    event.data.fd = socket;
    ::epoll_ctl(epoll_, EPOLL_CTL_ADD, socket, &event);
  }

  void handle_event(int socket) {
    if (socket == supervisor_) return read_commands();

    const auto found = connections_.find(socket);
    if (found == connections_.end()) return;

    const bool is_open = found->second.handle_event(now_);
    if (!is_open || !found->second.is_held()) held_.erase(socket);
    if (!is_open) connections_.erase(found);
  }

  void tick() {
    next_tick_at_ = now_ + kRelayTick;
    std::erase_if(connections_, [this](const auto& each) {
      const auto& [client, connection] = each;
      const bool ends =
          connection.has_timed_out(now_) || (is_stopping() && connection.is_between_requests(now_));
      if (ends) held_.erase(client);
      return ends;
    });

    for (const int client : held_) connect(client);
  }

  // Only the newest command counts. An older one could take the port from a program that has started since.
  void read_commands() {
    std::optional<RelayCommand> newest;
    std::array<uint8_t, 2048> packet{};
    ssize_t size = 0;
    while ((size = ::recv(supervisor_, packet.data(), packet.size(), MSG_DONTWAIT)) > 0) {
      RelayCommand command;
      if (read_fields(ByteView(packet.data(), static_cast<size_t>(size)), command)) newest = command;
    }

    if (size == 0) ::_exit(0);
    if (newest) execute(*newest);
  }

  void execute(const RelayCommand& command) {
    switch (command.action) {
      case RelayCommand::Action::kFollow:
        set_target(command.route, false);
        return listen_on(command.route.listen);
      case RelayCommand::Action::kYield:
        set_target({}, true);
        listen_on({});
        return send_byte(supervisor_);
      case RelayCommand::Action::kStop:
        exit_at_ = now_ + kRelayDrainTime;
        listen_on({});
        return tick();
    }
  }

  void set_target(const ForwardRoute& route, bool is_own_program) {
    if (route.epoch == epoch_ && route.target == target_ && is_own_program == is_own_program_) return;

    epoch_ = route.epoch;
    target_ = route.target;
    is_own_program_ = is_own_program;
    target_lookup_ = HostLookup(target_);
    for (auto& [client, connection] : connections_) connection.handle_new_holder(now_);
    next_tick_at_ = now_;
  }

  void connect(int client) {
    RelayConnection& connection = connections_.at(client);
    if (is_own_program_) return connection.connect({TcpAddress::local_end(client)}, now_);

    const std::vector<TcpAddress>& addresses = target_lookup_.addresses();
    if (addresses.empty() || connection.has_failed_attempt()) target_lookup_.refresh();
    connection.connect(addresses, now_);
  }

  // A failure is retried at the next command and not by a timer, because only a fresh answer shows that the port may be taken.
  void listen_on(const HostAndPort& address) {
    if (address != listen_address_) {
      close_listener();
      listen_address_ = address;
      listen_lookup_ = HostLookup(address);
      listen_failures_ = 0;
    }
    if (listener_ >= 0 || !address.is_set()) return;

    const Status opened = open_listener();
    if (opened.is_ok()) return;

    listen_lookup_.refresh();
    if (++listen_failures_ != kListenFailuresBeforeWarning || std::exchange(has_warned_of_port_, true))
      return;
    print_problem(LOG_WARNING,
                  "warning: cannot listen on " + address.text() + " for --forward: " + opened.message());
  }

  Status open_listener() {
    const std::vector<TcpAddress>& addresses = listen_lookup_.addresses();
    if (addresses.empty())
      return {Code::kNotFound, "the name does not resolve; correct it, or give only a port"};

    listener_ = bind_tcp_socket(addresses);
    if (listener_ < 0 || ::listen(listener_, SOMAXCONN) != 0) {
      const int error = errno;
      close_listener();
      return {Code::kRefused, explain_listen_failure(error)};
    }

    watch(listener_, EPOLLIN | EPOLLET);
    return Status::ok();
  }

  void close_listener() {
    if (listener_ < 0) return;

    may_accept_ = true;
    accept_connections(held_.size() + SOMAXCONN);
    may_accept_ = false;
    ::close(std::exchange(listener_, -1));
  }

  void accept_connections(size_t max_held) {
    while (may_accept_ && held_.size() < max_held && connections_.size() < max_connections_) {
      const int client = ::accept4(listener_, nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC);
      if (client < 0) {
        may_accept_ = errno != EAGAIN;
        return;
      }

      if (break_circle(client)) {
        ::close(client);
        continue;
      }
      connections_.try_emplace(client, epoll_, client, now_);
      held_.insert(client);
      // Until the listener is closed, the address of this machine's program leads to the listener.
      if (!is_own_program_) connect(client);
    }
  }

  // Returns true if `client` is an attempt of this process, which is then abandoned.
  bool break_circle(int client) {
    const TcpAddress from = TcpAddress::remote_end(client);
    const TcpAddress to = TcpAddress::local_end(client);
    const auto origin =
        std::ranges::find_if(held_, [&](int each) { return connections_.at(each).is_connecting(from, to); });
    if (origin == held_.end()) return false;

    connections_.at(*origin).abandon_attempt();
    if (std::exchange(has_warned_of_circle_, true)) return true;
    print_problem(LOG_WARNING,
                  "warning: cannot forward to " + target_.text() +
                      ": that address leads back to this launcher; on each machine, give --forward "
                      "an address of that machine only");
    return true;
  }

  const int supervisor_;
  const int epoll_;
  const size_t max_connections_ = raise_relay_descriptor_limit();
  Deadline now_ = Clock::now();
  Deadline next_tick_at_{};
  Deadline exit_at_ = Deadline::max();

  HostAndPort listen_address_;
  HostLookup listen_lookup_;
  int listener_ = -1;
  bool may_accept_ = false;  // true if the backlog may have connections
  int listen_failures_ = 0;
  bool has_warned_of_port_ = false;

  HostAndPort target_;
  HostLookup target_lookup_;
  uint64_t epoch_ = 0;
  bool is_own_program_ = false;
  bool has_warned_of_circle_ = false;

  std::map<int, RelayConnection> connections_;  // by the client's socket
  std::set<int> held_;                          // the keys of the connections that are held
};

}  // namespace

void run_relay_process(int supervisor) {
  ::prctl(PR_SET_NAME, "dqlite-forward");
  const int epoll = ::epoll_create1(EPOLL_CLOEXEC);
  if (epoll < 0) ::_exit(1);

  PortRelay(supervisor, epoll).run();
  ::_exit(0);
}

}  // namespace dqlite::launcher
