#include "extension/programs/run/supervisor/group_witness.h"

#include <sys/prctl.h>
#include <unistd.h>

#include "extension/programs/common/child_process.h"

namespace dqlite::launcher {
namespace {

// The supervisor neither forwards signals nor renews a lock while it waits for the witness.
constexpr int kWitnessTimeoutMs = 2000;
// A question is the number of a signal. The answer repeats it if the signal was pending, and otherwise is this value.
constexpr char kNotPending = 127;

[[noreturn]] void run_witness(pid_t supervisor, int socket) {
  die_with_parent(supervisor);
  ::prctl(PR_SET_NAME, "dqlite-signals");  // `pkill dqlite-run` is no signal to the group
  give_up_descriptors({socket});

  while (const char signal = receive_byte(socket)) {
    const sigset_t asked = signal_set({signal});
    const timespec no_wait{};
    const bool was_pending = ::sigtimedwait(&asked, nullptr, &no_wait) > 0;
    send_byte(socket, was_pending ? signal : kNotPending);
  }
  ::_exit(0);
}

}  // namespace

void GroupWitness::start() {
  const pid_t supervisor = ::getpid();
  const Result<Forked> forked = fork_with_socket();
  if (!forked.is_ok()) return;

  if (forked->child == 0) run_witness(supervisor, forked->socket);
  process_ = *forked;
}

void GroupWitness::stop() {
  if (process_.child == 0) return;

  kill_child(process_.child);
  handle_exit(process_.child);
}

void GroupWitness::handle_exit(pid_t child) {
  if (child != process_.child) return;

  ::close(process_.socket);
  process_ = {};
}

bool GroupWitness::take(int signal) const {
  if (process_.child == 0) return false;

  // Discards answers that came after their timeout.
  while (is_readable(process_.socket)) {
    if (receive_byte(process_.socket) == 0) return false;
  }

  ::kill(process_.child, SIGCONT);  // after SIGSTOP to the group, only the supervisor may have been continued
  const auto question = static_cast<char>(signal);
  send_byte(process_.socket, question);
  return is_readable(process_.socket, kWitnessTimeoutMs) && receive_byte(process_.socket) == question;
}

}  // namespace dqlite::launcher
