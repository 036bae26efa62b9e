#include "extension/programs/run/supervisor/supervisor_loop.h"

#include <poll.h>
#include <sys/wait.h>
#include <unistd.h>

#include <iterator>
#include <utility>

#include "extension/programs/run/messages.h"
#include "extension/programs/run/node_calls.h"
#include "extension/programs/run/supervisor/process_setup.h"

namespace dqlite::launcher {
namespace {

// A node needs a few seconds at most. This limit is for a node that is stopped, or whose disk hangs. With an archive, whose
// exit_wait= may be longer, it applies only if a further signal asks the supervisor to end.
constexpr std::chrono::seconds kNodeExitTimeout{30};
constexpr int kNodeExitPollMs = 1000;

class SupervisorLoop {
 public:
  SupervisorLoop(Program& program, NodeKeeper& node, int signals, int gate)
      : program_(program), node_(node), signals_(signals), gate_(gate) {}

  void run_program() {
    while (!program_.has_ended(node_.pid())) {
      handle_events(program_.next_wait());
      advance_start();
      end_program_without_node();
    }
    close_gate();
  }

  void stop_node() {
    const Deadline deadline = Clock::now() + kNodeExitTimeout;
    const bool has_archive = names_archive("archive");
    is_asked_to_end_ = false;

    node_.stop();
    while (node_.pid() != 0) {
      if (Clock::now() >= deadline && (!has_archive || is_asked_to_end_)) return;
      handle_events({.timeout_ms = kNodeExitPollMs});
    }
  }

 private:
  void handle_events(Program::Wait wait) {
    pollfd watched[] = {{signals_, POLLIN, 0},
                        {gate_, POLLIN, 0},
                        {node_.socket(), POLLIN, 0},
                        {wait.descriptor, POLLIN, 0},
                        {wait.second_descriptor, POLLIN, 0}};
    ::poll(watched, std::size(watched), wait.timeout_ms);

    node_.read_reports();
    for (signalfd_siginfo signal{}; ::read(signals_, &signal, sizeof signal) > 0;) {
      is_asked_to_end_ |= asks_to_end(static_cast<int>(signal.ssi_signo));
      program_.handle_signal(signal);
      if (signal.ssi_signo == SIGCHLD) reap_children();
    }
  }

  void reap_children() {
    int status = 0;
    for (pid_t child = 0; (child = ::waitpid(-1, &status, WNOHANG | WUNTRACED)) > 0;) {
      if (child != node_.pid()) {
        program_.handle_child(child, status);
      } else if (!WIFSTOPPED(status)) {
        node_.handle_exit(status);
      }
    }
  }

  void advance_start() {
    if (gate_ < 0) return;

    if (is_readable(gate_)) {
      if (receive_byte(gate_) == 0) return close_gate();
      node_.start();
    }
    if (node_.has_failed()) return close_gate();
    if (!node_.may_start_program()) return;

    send_byte(gate_);
    close_gate();
    needs_node_ = true;
  }

  void end_program_without_node() {
    if (!needs_node_ || !node_.has_failed()) return;

    needs_node_ = false;
    print_problem(LOG_ERR, node_not_restarted().message());
    program_.end_as_failed();
  }

  void close_gate() {
    if (gate_ >= 0) ::close(std::exchange(gate_, -1));
  }

  Program& program_;
  NodeKeeper& node_;
  const int signals_;
  int gate_;
  bool needs_node_ = false;  // from the start of the program until it is ended for lack of a node
  bool is_asked_to_end_ = false;
};

}  // namespace

void run_supervisor_loop(Program& program, NodeKeeper& node, int signals, int gate) {
  SupervisorLoop loop(program, node, signals, gate);
  loop.run_program();
  loop.stop_node();
}

}  // namespace dqlite::launcher
