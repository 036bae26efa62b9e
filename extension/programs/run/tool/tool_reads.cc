#include "extension/programs/run/tool/tool_reads.h"

#include <sys/signalfd.h>
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <cstdlib>

#include "codec/base/io/standard_streams.h"
#include "codec/base/net/refusal_notice.h"
#include "codec/options/settings.h"
#include "extension/programs/run/messages.h"
#include "extension/programs/run/supervisor/child_program.h"
#include "extension/programs/run/supervisor/group_witness.h"
#include "extension/programs/run/supervisor/process_setup.h"

namespace dqlite::launcher {
namespace {

base::RefusalListener& refusal_listener() {
  static base::RefusalListener listener;
  return listener;
}

// Returns the result of waitpid().
int await_tool(pid_t tool, int signals) {
  GroupWitness witness;
  witness.start();
  while (true) {
    is_readable(signals, -1);
    for (signalfd_siginfo each{}; ::read(signals, &each, sizeof each) > 0;) {
      const auto signal = static_cast<int>(each.ssi_signo);
      if (signal != SIGCHLD && !witness.take(signal)) ::kill(tool, signal);
    }

    int status = 0;
    for (pid_t child = 0; (child = ::waitpid(-1, &status, WNOHANG | WUNTRACED)) > 0;) {
      if (child == tool && !WIFSTOPPED(status)) return status;
      if (!WIFSTOPPED(status)) witness.handle_exit(child);

      // A shell takes the terminal back only when its own child has stopped. Whoever sends SIGSTOP would continue only the tool.
      if (child == tool && WSTOPSIG(status) != SIGSTOP) {
        ::raise(WSTOPSIG(status));
        deliver_pending(WSTOPSIG(status));
      }
    }
  }
}

}  // namespace

Status watch_tool_reads() {
  base::fill_standard_streams();  // the socket would otherwise take the number of a closed one
  DQLITE_TRY(refusal_listener().open().in("the tool was not started"));
  ::setenv(codec::variable_of(base::kRefusalNoticeSetting).c_str(), refusal_listener().address().c_str(), 1);
  return Status::ok();
}

bool report_refused_reads() {
  if (!refusal_listener().take_notice()) return false;

  print_problem(
      LOG_ERR,
      "the tool's result may be incomplete: one of its reads failed; see 'dqlite-ctl status', and run the tool again");
  return true;
}

Status fork_watched_tool() {
  // systemd takes notifications only from the process that it has started.
  if (std::getenv("NOTIFY_SOCKET") != nullptr) return Status::ok();

  const BlockedSignals signals;
  const pid_t parent = ::getpid();
  const pid_t tool = signals.descriptor() < 0 ? -1 : ::fork();
  if (tool < 0) return cannot_supervise();
  if (tool == 0) {
    begin_as_child_program(parent);
    signals.restore();
    return Status::ok();
  }

  const int status = await_tool(tool, signals.descriptor());
  if (status == 0 && report_refused_reads()) ::_exit(1);
  exit_like(status);
}

}  // namespace dqlite::launcher
