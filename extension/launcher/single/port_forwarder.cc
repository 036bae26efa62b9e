#include "extension/launcher/single/port_forwarder.h"

#include <poll.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <utility>

#include "codec/fields.h"
#include "extension/launcher/messages.h"
#include "extension/launcher/single/relay_process.h"
#include "extension/launcher/single/relay_sockets.h"
#include "extension/launcher/supervisor/process_setup.h"

namespace dqlite::launcher {
namespace {

// The launcher does not renew its lock meanwhile, so this time must be short.
constexpr std::chrono::milliseconds kYieldPortTimeout{1000};
constexpr int kPortProbeIntervalMs = 10;

// For a name, all addresses are probed, because a lookup could block.
bool is_port_taken(const HostAndPort& address) {
  std::vector<TcpAddress> addresses = numeric_tcp_addresses(address);
  if (addresses.empty()) addresses = numeric_tcp_addresses({.port = address.port});

  const int probe = bind_tcp_socket(addresses);
  if (probe < 0) return errno == EADDRINUSE;
  ::close(probe);
  return false;
}

}  // namespace

void PortForwarder::follow(const codec::LockAnswer& answer, uint64_t claim, bool is_waiting) {
  if (!router_.is_enabled() || (router_.shares_port() && !is_waiting)) return;
  if (pid_ == 0) start_relay();
  if (router_.is_program_unreachable(answer.own_address) && !std::exchange(has_warned_of_loopback_, true)) {
    print_problem(
        LOG_WARNING,
        "warning: the host of --forward-to is ignored: other members cannot reach a loopback address; let the program listen on the node's address");
  }

  // If this command is lost, the next one replaces it.
  (void)send_command({RelayCommand::Action::kFollow, router_.follow(answer, claim)});
}

void PortForwarder::yield_port() {
  if (!router_.shares_port() || !router_.listen_address().is_set()) return;

  router_.note_program_started();
  const Deadline deadline = Clock::now() + kYieldPortTimeout;
  const bool has_yielded = send_command({RelayCommand::Action::kYield}) &&
                           is_readable(socket_, static_cast<int>(kYieldPortTimeout.count())) &&
                           receive_byte(socket_) != 0;
  if (!has_yielded) kill_relay();

  // Another launcher on this machine frees the port only when it is notified of the grant.
  while (is_port_taken(router_.listen_address()) && Clock::now() < deadline)
    ::poll(nullptr, 0, kPortProbeIntervalMs);
}

void PortForwarder::stop() {
  // The socket becomes readable when the relay exits.
  if (send_command({RelayCommand::Action::kStop}))
    is_readable(socket_, static_cast<int>(std::chrono::milliseconds(kRelayDrainTime).count()));
  kill_relay();
}

bool PortForwarder::handle_exit(pid_t child, int status) {
  if (pid_ == 0 || child != pid_) return false;
  if (WIFSTOPPED(status)) return true;

  std::string end = "has failed";
  if (WIFSIGNALED(status)) end = "was killed by signal " + std::to_string(WTERMSIG(status));
  print_problem(LOG_WARNING, "warning: the relay process of --forward " + end +
                                 ": its connections are lost; it is restarted when it is needed");
  forget_relay();
  return true;
}

void PortForwarder::start_relay() {
  const pid_t supervisor = ::getpid();
  const Result<Forked> forked = fork_with_socket();
  if (!forked.is_ok()) {
    if (!std::exchange(has_warned_of_fork_, true))
      print_problem(LOG_WARNING, "warning: --forward is delayed: " + forked.status().message());
    return;
  }

  if (forked->child == 0) {
    die_with_parent(supervisor);
    give_up_descriptors({forked->socket});
    run_relay_process(forked->socket);
  }
  pid_ = forked->child;
  socket_ = forked->socket;
}

bool PortForwarder::send_command(const RelayCommand& command) const {
  if (pid_ == 0) return false;

  const Bytes packet = write_fields(command);
  return ::send(socket_, packet.data(), packet.size(), MSG_DONTWAIT | MSG_NOSIGNAL) > 0;
}

void PortForwarder::kill_relay() {
  if (pid_ == 0) return;

  ::kill(pid_, SIGKILL);
  ::waitpid(pid_, nullptr, 0);
  forget_relay();
}

void PortForwarder::forget_relay() {
  pid_ = 0;
  ::close(std::exchange(socket_, -1));
}

}  // namespace dqlite::launcher
