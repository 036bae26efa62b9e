#include "extension/programs/run/single/relay_process.h"

#include <sys/epoll.h>
#include <sys/prctl.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <deque>
#include <span>
#include <utility>

#include "codec/base/text/lists.h"
#include "codec/fields.h"
#include "extension/programs/run/single/relay_port.h"
#include "extension/programs/run/supervisor/process_setup.h"

namespace dqlite::launcher {
namespace {

// Held connections are retried, and timeouts are checked, this often.
constexpr std::chrono::milliseconds kRelayTick{100};
// Without ticks, the relay wakes up this often for its key. Otherwise the first visitor after a rotation would meet the old one.
constexpr std::chrono::milliseconds kKeyCheckInterval{1000};

// Each connection counts with two descriptors, because held connections could otherwise take them all.
size_t max_relayed_connections(size_t descriptor_limit, size_t ports) {
  const size_t reserved = 12 + 6 * ports;
  return (std::max(descriptor_limit, reserved + 2 * ports) - reserved) / 2;
}

class RelayLoop {
 public:
  RelayLoop(int supervisor, int epoll, const std::vector<ForwardRule>& rules, const std::string& directory,
            const std::string& barrier_path)
      : supervisor_(supervisor),
        context_{.epoll = epoll,
                 .descriptor_limit = static_cast<size_t>(raise_descriptor_limit()),
                 .directory = directory,
                 .barrier_path = barrier_path} {
    context_.max_connections = max_relayed_connections(context_.descriptor_limit, rules.size());
    watch_socket(epoll, supervisor_, EPOLLIN, supervisor_);
    for (const ForwardRule& rule : rules) ports_.emplace_back(rule, context_);
  }

  void run() {
    while (!has_finished()) {
      std::array<epoll_event, 64> events{};
      const int count = ::epoll_wait(context_.epoll, events.data(), events.size(), timeout_ms());
      context_.now = Clock::now();

      for (const epoll_event& event : std::span(events.data(), static_cast<size_t>(std::max(count, 0))))
        handle_event(event.data.fd);
      if (context_.now >= next_tick_at_) tick();
      accept_connections();
      send_report(false);
    }
  }

 private:
  [[nodiscard]] bool has_finished() const {
    return is_stopping_ && std::ranges::none_of(ports_, &RelayPort::has_connections);
  }

  [[nodiscard]] int timeout_ms() const {
    if (std::ranges::any_of(ports_, &RelayPort::needs_ticks)) return static_cast<int>(kRelayTick.count());
    return context_.key.is_needed() ? static_cast<int>(kKeyCheckInterval.count()) : -1;
  }

  void handle_event(int socket) {
    if (socket == supervisor_) return read_commands();
    for (RelayPort& port : ports_) port.handle_event(socket);
  }

  // The ports take turns in going first, because one of them could otherwise take each descriptor that becomes free.
  void accept_connections() {
    const size_t first = turns_++;
    for (size_t index = 0; index < ports_.size(); index++)
      ports_[(first + index) % ports_.size()].accept_connections();
  }

  void tick() {
    next_tick_at_ = context_.now + kRelayTick;
    context_.key.check_files(context_.now);
    for (RelayPort& port : ports_) port.tick();
  }

  // Only the newest command counts. An older one could take the port from a program that has started since.
  void read_commands() {
    std::optional<RelayCommand> newest;
    while (is_readable(supervisor_, 0)) {
      RelayCommand command;
      // An empty packet means that the supervisor has exited.
      if (!read_fields(receive_packet(supervisor_), command)) ::_exit(0);

      // The route tells a relay that stops whether its program is gone.
      if (newest && command.action == RelayCommand::Action::kStop) execute(*newest);
      newest = std::move(command);
    }
    if (newest) execute(*newest);
  }

  void execute(const RelayCommand& command) {
    if (command.action == RelayCommand::Action::kStop) {
      is_stopping_ = true;
      std::vector<uint64_t> returned;
      for (RelayPort& port : ports_) port.stop(returned);
      returned.resize(std::min(returned.size(), codec::kMaxReturnedConnections));
      return send_report(true, std::move(returned));
    }

    context_.key.use(command.key_path, context_.now);
    size_t index = 0;
    for (RelayPort& port : ports_) port.follow(command.routes.at(index++), command.returned);
    if (command.action == RelayCommand::Action::kYield) send_report(true);
  }

  [[nodiscard]] RelayState state() const {
    RelayState state{.problem = context_.key.problem(),
                     .listen_problem = context_.key.problem(),
                     .has_settled = std::ranges::all_of(ports_, &RelayPort::has_settled)};
    for (const RelayPort& port : ports_) {
      if (state.problem.empty()) state.problem = port.problem();
      if (state.listen_problem.empty()) state.listen_problem = port.listen_problem();
      if (!port.waits().empty()) base::append_item(state.waits, port.waits(), "; ");
    }
    return state;
  }

  void send_report(bool is_confirmation, std::vector<uint64_t> returned = {}) {
    const RelayReport report{is_confirmation, state(), std::move(returned)};
    if (!is_confirmation && report.state == reported_state_) return;

    const Bytes packet = write_fields(report);
    if (::send(supervisor_, packet.data(), packet.size(), MSG_DONTWAIT | MSG_NOSIGNAL) > 0)
      reported_state_ = report.state;
  }

  const int supervisor_;
  RelayContext context_;
  std::deque<RelayPort> ports_;
  size_t turns_ = 0;
  RelayState reported_state_;
  Deadline next_tick_at_{};
  bool is_stopping_ = false;
};

}  // namespace

void run_relay_process(int supervisor, const std::vector<ForwardRule>& rules, const std::string& directory,
                       const std::string& barrier_path) {
  ::prctl(PR_SET_NAME, "dqlite-forward");
  const int epoll = ::epoll_create1(EPOLL_CLOEXEC);
  if (epoll < 0) ::_exit(1);

  RelayLoop(supervisor, epoll, rules, directory, barrier_path).run();
  ::_exit(0);
}

}  // namespace dqlite::launcher
