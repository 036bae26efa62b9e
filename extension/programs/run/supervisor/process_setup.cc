#include "extension/programs/run/supervisor/process_setup.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <numeric>
#include <string>
#include <vector>

#include "extension/programs/run/messages.h"

namespace dqlite::launcher {
namespace {

// If the other process exits with unread input, Linux reports ECONNRESET once, before the packets that it has sent.
ssize_t receive(int socket, void* buffer, size_t size, int flags) {
  for (;;) {
    const ssize_t received = ::recv(socket, buffer, size, flags);
    if (received >= 0 || (errno != EINTR && errno != ECONNRESET)) return received;
  }
}

std::vector<int> possible_descriptors() {
  std::vector<int> descriptors;
  std::error_code ignored;
  for (const auto& entry : std::filesystem::directory_iterator("/proc/self/fd", ignored))
    descriptors.push_back(std::stoi(entry.path().filename()));
  if (descriptors.empty()) {  // there is no /proc
    descriptors.resize(static_cast<size_t>(std::clamp(::sysconf(_SC_OPEN_MAX), 0L, 65536L)));
    std::iota(descriptors.begin(), descriptors.end(), 0);
  }
  return descriptors;
}

}  // namespace

void give_up_descriptors(std::initializer_list<int> kept) {
  const int nothing = ::open("/dev/null", O_RDWR);
  ::dup2(nothing, STDIN_FILENO);
  ::dup2(STDERR_FILENO, STDOUT_FILENO);
  for (const int descriptor : possible_descriptors()) {
    if (descriptor > STDERR_FILENO && !std::ranges::contains(kept, descriptor)) ::close(descriptor);
  }
}

void close_descriptors_as_exec_would() {
  for (const int descriptor : possible_descriptors()) {
    if (::fcntl(descriptor, F_GETFD) == FD_CLOEXEC) ::close(descriptor);
  }
}

rlim_t raise_descriptor_limit() {
  // Linux's usual maximum. Containers may have a hard limit of a billion.
  constexpr rlim_t kMax = rlim_t{1} << 20;

  rlimit limit{};
  ::getrlimit(RLIMIT_NOFILE, &limit);
  const rlimit raised{std::min(limit.rlim_max, kMax), limit.rlim_max};
  const bool is_raised = raised.rlim_cur > limit.rlim_cur && ::setrlimit(RLIMIT_NOFILE, &raised) == 0;
  return is_raised ? raised.rlim_cur : limit.rlim_cur;
}

sigset_t signal_set(std::initializer_list<int> signals) {
  sigset_t set;
  sigemptyset(&set);
  for (const int signal : signals) sigaddset(&set, signal);
  return set;
}

void deliver_pending(int signal) {
  const sigset_t only = signal_set({signal});
  ::sigprocmask(SIG_UNBLOCK, &only, nullptr);
  ::sigprocmask(SIG_BLOCK, &only, nullptr);
}

void die_with_parent(pid_t parent) {
  ::prctl(PR_SET_PDEATHSIG, SIGKILL);
  if (::getppid() != parent) ::_exit(1);
}

BlockedSignals::BlockedSignals() {
  sigset_t all;
  sigfillset(&all);
  ::sigprocmask(SIG_BLOCK, &all, &first_mask_);
  first_child_action_ = std::signal(SIGCHLD, SIG_DFL);  // while it is ignored, no exit status is kept
  descriptor_ = ::signalfd(-1, &all, SFD_CLOEXEC | SFD_NONBLOCK);
}

void BlockedSignals::restore() const {
  ::close(descriptor_);
  std::signal(SIGCHLD, first_child_action_);
  ::sigprocmask(SIG_SETMASK, &first_mask_, nullptr);
}

Result<Forked> fork_with_socket() {
  int ends[2];
  if (::socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0) return cannot_supervise();

  const pid_t child = ::fork();
  if (child < 0) {
    const Status failure = cannot_supervise();
    for (const int end : ends) ::close(end);
    return failure;
  }

  if (child == 0) std::swap(ends[0], ends[1]);
  ::close(ends[1]);
  return Forked{child, ends[0]};
}

void send_byte(int socket, char byte) {
  ::send(socket, &byte, 1, MSG_NOSIGNAL);
}

char receive_byte(int socket) {
  char byte = 0;
  receive(socket, &byte, 1, 0);
  return byte;
}

void send_packet(int socket, ByteView packet) {
  ::send(socket, packet.data(), packet.size(), MSG_NOSIGNAL);
}

Bytes receive_packet(int socket) {
  const ssize_t size = receive(socket, nullptr, 0, MSG_PEEK | MSG_TRUNC);
  if (size <= 0) return {};

  Bytes packet(static_cast<size_t>(size));
  return receive(socket, packet.data(), packet.size(), 0) == size ? packet : Bytes();
}

bool is_readable(int descriptor, int timeout_ms) {
  pollfd watched{descriptor, POLLIN, 0};
  return ::poll(&watched, 1, timeout_ms) > 0;
}

}  // namespace dqlite::launcher
