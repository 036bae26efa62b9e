#include "extension/programs/run/unit/run_follower.h"

#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cstdlib>

#include "extension/programs/common/active_run.h"
#include "extension/programs/run/messages.h"
#include "extension/programs/run/supervisor/child_program.h"
#include "extension/programs/run/supervisor/process_setup.h"
#include "extension/programs/run/supervisor/service_program.h"

namespace dqlite::launcher {
namespace {

// The longest delay with which the start or the end of a run is noticed.
constexpr int kRunPollMs = 100;

[[noreturn]] void exit_without_process() {
  print_problem(LOG_ERR, cannot_supervise().message());
  ::_exit(1);
}

class RunFollower {
 public:
  explicit RunFollower(const FollowerTask& task) : task_(task) {
    if (signals_.descriptor() < 0) exit_without_process();
    ::prctl(PR_SET_CHILD_SUBREAPER, 1);
  }

  void start(const ActiveRun& run, bool ends_all_processes);
  // Waits for one interval at most. Returns true if the command has ended, or was not started.
  bool advance();
  // Waits for the command, and ends it with the run.
  void finish_within(const ActiveRun& run);
  // The command must have been started.
  ChildProgram& command() { return child_.value(); }  // NOLINT(bugprone-unchecked-optional-access)
  void forget_command() { child_.reset(); }
  // Returns the last signal that has asked this process to exit, or 0.
  [[nodiscard]] int end_request() const { return end_request_; }

 private:
  const FollowerTask& task_;
  const BlockedSignals signals_;
  std::optional<ChildProgram> child_;
  int end_request_ = 0;
};

void RunFollower::start(const ActiveRun& run, bool ends_all_processes) {
  const pid_t parent = ::getpid();
  const std::vector<ProcessInfo> lineage = own_lineage();
  std::vector<ProcessInfo> inherited = own_children().value_or(std::vector<ProcessInfo>());
  const pid_t child = ::fork();
  if (child < 0) exit_without_process();

  ::setpgid(child, child);  // in both processes, because either may run first
  if (child == 0) {
    begin_as_child_program(parent);
    signals_.restore();
    export_run(run.details());
    ::_exit(task_.execute());
  }
  child_.emplace(child, lineage, std::move(inherited), ends_all_processes, /*may_be_script=*/false);
}

bool RunFollower::advance() {
  is_readable(signals_.descriptor(), kRunPollMs);
  for (signalfd_siginfo signal{}; ::read(signals_.descriptor(), &signal, sizeof signal) > 0;) {
    const int number = static_cast<int>(signal.ssi_signo);
    if (asks_to_end(number)) end_request_ = number;
    if (child_) child_->handle_signal(signal);
  }

  int status = 0;
  for (pid_t child = 0; (child = ::waitpid(-1, &status, WNOHANG)) > 0;) {
    if (child_) child_->handle_child(child, status);
  }
  return !child_ || child_->has_ended_except({});
}

void RunFollower::finish_within(const ActiveRun& run) {
  while (!advance()) {
    if (!run.is_active()) command().terminate();
    if (run.has_expired()) command().kill();
  }
}

// Exits if this process is asked to.
ActiveRun await_run(const FollowerTask& task, RunFollower& follower) {
  for (bool has_reported = false;; has_reported = true) {
    if (follower.end_request() != 0) exit_like(follower.end_request());
    if (std::optional<ActiveRun> run = ActiveRun::find(task.directory, task.lock)) return std::move(*run);

    if (!has_reported)
      print_problem(LOG_INFO,
                    "waiting until the program of the lock '" + task.lock + "' runs on this machine");
    follower.advance();
  }
}

}  // namespace

void run_if_active(const FollowerTask& task) {
  const std::optional<ActiveRun> run = ActiveRun::find(task.directory, task.lock);
  if (!run) {
    print_problem(LOG_INFO, "skipped the command: the program of the lock '" + task.lock +
                                "' is not running on this machine");
    ::_exit(0);
  }

  RunFollower follower(task);
  // systemd sets this variable only for the commands of a stop, which are meant to outlast the run.
  const bool is_stop_command = std::getenv("SERVICE_RESULT") != nullptr;
  if (!is_stop_command) run->follow();
  follower.start(*run, /*ends_all_processes=*/false);
  if (!is_stop_command) follower.finish_within(*run);
  while (is_stop_command && !follower.advance()) continue;

  // A reload may start the server if it finds none, and nothing else would stop that server.
  if (!run->is_active()) {
    follower.command().kill();
    const Deadline deadline = Clock::now() + kLeftoverTimeout;
    while (!own_children().value_or(std::vector<ProcessInfo>()).empty() && Clock::now() < deadline)
      follower.advance();
  }
  follower.command().exit_like_program();
}

void run_while_active(const FollowerTask& task) {
  RunFollower follower(task);
  notify_service_manager("READY=1");
  ::unsetenv("NOTIFY_SOCKET");

  for (;;) {
    const ActiveRun run = await_run(task, follower);
    run.follow();
    follower.start(run, /*ends_all_processes=*/true);
    follower.finish_within(run);

    // After the end of the run, the command may also have exited because it was fenced.
    if (run.is_active() || follower.end_request() != 0) follower.command().exit_like_program();
    follower.forget_command();
  }
}

}  // namespace dqlite::launcher
