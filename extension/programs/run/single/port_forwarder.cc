#include "extension/programs/run/single/port_forwarder.h"

#include <poll.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <utility>

#include "codec/base/net/socket_address.h"
#include "codec/fields.h"
#include "extension/programs/common/child_process.h"
#include "extension/programs/run/messages.h"
#include "extension/programs/run/single/relay_port.h"
#include "extension/programs/run/single/relay_sockets.h"
#include "extension/programs/run/supervisor/process_setup.h"

namespace dqlite::launcher {
namespace {

// The launcher does not renew its lock meanwhile, so this time must be short.
constexpr std::chrono::milliseconds kYieldPortTimeout{1000};
constexpr int kPortProbeIntervalMs = 10;
// The waiters need this long to get the returned connections from the leader, which may be the node of this launcher.
constexpr auto kListTime = 3 * codec::kIdleClaimInterval;
// Unless a port is mapped, the waiters connect to the program directly. They need this long to learn that it stops.
constexpr auto kWaitersNoticeTime = codec::kIdleClaimInterval + codec::kClaimInterval;
// The release of the lock waits for this long at most.
constexpr std::chrono::milliseconds kStopReportTimeout{1000};

// For a name, all addresses are probed, because a lookup could block.
bool is_port_taken(const base::Address& address) {
  base::SocketAddresses addresses = numeric_tcp_addresses(address);
  if (addresses.empty()) addresses = numeric_tcp_addresses({.port = address.port});

  const Descriptor probe(bind_tcp_socket(addresses));
  return !probe.is_open() && errno == EADDRINUSE;
}

}  // namespace

void PortForwarder::follow(const codec::LockAnswer& answer, uint64_t claim, bool is_waiting) {
  const std::vector<ForwardRule>& rules = router_.rules();
  if (rules.empty() || drain_until_) return;

  read_reports(Clock::now());
  const bool may_take_back = pid_ != 0 && !answer.lock.returned.empty();
  if (!is_waiting && !may_take_back && std::ranges::all_of(rules, &ForwardRule::shares_port)) return;

  if (pid_ == 0) start_relay();
  router_.follow(answer, claim, is_waiting);
  if (program_stops_since_) router_.expect_closed_targets();  // the answer may be older than the stop
  if (router_.is_program_unreachable() && !std::exchange(has_warned_of_loopback_, true)) {
    print_warning(
        "the host of --forward-to is ignored: other members cannot reach a loopback address; replace both options with " +
        mapped_option(rules[0], rules[0].listen.port, rules[0].program.port));
  }

  // If this command is lost, the next one replaces it.
  (void)send_command({RelayCommand::Action::kFollow, router_.routes(), answer.lock.returned});
}

void PortForwarder::yield_port() {
  const std::vector<base::Address> shared = router_.yield_shared_ports();
  if (shared.empty()) return;

  const Deadline deadline = Clock::now() + kYieldPortTimeout;
  const bool has_yielded =
      send_command({RelayCommand::Action::kYield, router_.routes()}) && read_reports(deadline);
  if (!has_yielded) kill_relay();

  // Another launcher on this machine frees the port only when it is notified of the grant.
  while (std::ranges::any_of(shared, is_port_taken) && Clock::now() < deadline)
    ::poll(nullptr, 0, kPortProbeIntervalMs);
}

void PortForwarder::begin_program_stop() {
  if (program_stops_since_) return;

  program_stops_since_ = Clock::now();
  router_.expect_closed_targets();
  (void)send_command({RelayCommand::Action::kFollow, router_.routes()});
}

bool PortForwarder::has_settled(Clock::duration limit) {
  const Deadline now = Clock::now();
  if (now >= *program_stops_since_ + std::min<Clock::duration>(limit, kSettleTime)) return true;

  const bool is_only_path = std::ranges::all_of(router_.rules(), &ForwardRule::is_mapped);
  if (!is_only_path && now < *program_stops_since_ + kWaitersNoticeTime) return false;

  read_reports(now);
  return pid_ == 0 || state_.has_settled;
}

void PortForwarder::end_run() {
  program_stops_since_.reset();
  router_.expect_closed_targets();
  (void)send_command({RelayCommand::Action::kFollow, router_.routes()});
}

void PortForwarder::stop(Deadline deadline) {
  if (drain_until_) return;

  drain_until_ = deadline;
  drain_notice_at_ = Clock::now() + kLongWait;
  if (!send_command({RelayCommand::Action::kStop})) return kill_relay();
  read_reports(Clock::now() + kStopReportTimeout);
}

bool PortForwarder::has_drained() {
  if (pid_ != 0 && Clock::now() >= drain_until_) {
    print_problem(
        LOG_NOTICE,
        "resetting the forwarded connections that are still open; --stop-timeout sets how long they may take");
    kill_relay();
  }

  if (pid_ != 0 && Clock::now() >= drain_notice_at_) {
    drain_notice_at_ = Deadline::max();
    print_problem(
        LOG_INFO,
        "waiting for forwarded requests and downloads to finish; --stop-timeout sets how long they may take");
  }

  if (!listed_until_) listed_until_ = Clock::now() + kListTime;
  return pid_ == 0 && (returned_.empty() || Clock::now() >= listed_until_);
}

void PortForwarder::end_drain() {
  if (drain_until_) drain_until_ = Clock::now();
}

// Returns true when the relay confirms a command, and false when it exits or the deadline passes.
bool PortForwarder::read_reports(Deadline deadline) {
  while (pid_ != 0) {
    const auto left = std::chrono::ceil<std::chrono::milliseconds>(deadline - Clock::now());
    if (!is_readable(socket_, std::max(static_cast<int>(left.count()), 0))) return false;

    RelayReport report;
    if (!read_fields(receive_packet(socket_), report)) return false;

    state_ = std::move(report.state);
    if (!report.returned.empty()) returned_ = std::move(report.returned);
    if (report.is_confirmation) return true;
  }
  return false;
}

bool PortForwarder::handle_exit(pid_t child, int status) {
  if (pid_ == 0 || child != pid_) return false;

  std::string end = "has failed";
  if (WIFSIGNALED(status)) end = "was killed by signal " + std::to_string(WTERMSIG(status));
  if (!drain_until_ || status != 0)
    print_warning("the relay process of --forward " + end +
                  ": its connections are lost; it is restarted when it is needed");
  forget_relay();
  return true;
}

void PortForwarder::start_relay() {
  const pid_t supervisor = ::getpid();
  const Result<Forked> forked = fork_with_socket();
  if (!forked.is_ok()) {
    if (!std::exchange(has_warned_of_fork_, true))
      print_warning("--forward is delayed: " + forked.status().message());
    return;
  }

  if (forked->child == 0) {
    die_with_parent(supervisor);
    give_up_descriptors({forked->socket});
    run_relay_process(forked->socket, router_.rules(), directory_, barrier_path_);
  }
  pid_ = forked->child;
  socket_ = forked->socket;
}

bool PortForwarder::send_command(RelayCommand command) {
  if (pid_ == 0) return false;

  // Unread reports could leave no room for a confirmation.
  read_reports(Clock::now());
  command.key_path = router_.key_path();
  const Bytes packet = write_fields(command);
  return ::send(socket_, packet.data(), packet.size(), MSG_DONTWAIT | MSG_NOSIGNAL) > 0;
}

void PortForwarder::kill_relay() {
  if (pid_ == 0) return;

  kill_child(pid_);
  forget_relay();
}

void PortForwarder::forget_relay() {
  pid_ = 0;
  state_ = {};
  ::close(std::exchange(socket_, -1));
}

Status check_forward_permission(const std::vector<ForwardRule>& rules) {
  for (const ForwardRule& rule : rules) {
    errno = 0;
    const int socket = bind_tcp_socket(numeric_tcp_addresses({"", rule.listen.port}));
    const int error = socket < 0 ? errno : 0;
    if (socket >= 0) ::close(socket);
    if (error != EACCES && error != EPERM && error != EAFNOSUPPORT) continue;

    return {Code::kRefused,
            formatted(
                "cannot listen on {} for --forward: {}{}", rule.listen.text(), std::strerror(error),
                error == EACCES
                    ? "; use a port above 1023, or give the service AmbientCapabilities=CAP_NET_BIND_SERVICE"
                    : "; allow that in the service's RestrictAddressFamilies= and SocketBindDeny=")};
  }
  return Status::ok();
}

}  // namespace dqlite::launcher
