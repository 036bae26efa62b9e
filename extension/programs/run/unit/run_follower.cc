#include "extension/programs/run/unit/run_follower.h"

#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cstdlib>

#include "codec/base/io/small_file.h"
#include "codec/checksum.h"
#include "codec/fields.h"
#include "extension/programs/common/active_run.h"
#include "extension/programs/files/tree/output_files.h"
#include "extension/programs/run/messages.h"
#include "extension/programs/run/supervisor/child_program.h"
#include "extension/programs/run/supervisor/process_setup.h"
#include "extension/programs/run/supervisor/service_program.h"
#include "extension/programs/run/unit/notify_socket.h"
#include "extension/programs/run/unit/runtime_directories.h"
#include "extension/programs/run/unit/service_tree.h"
#include "extension/programs/run/unit/unit_inputs.h"

namespace dqlite::launcher {
namespace {

// The longest delay with which the start or the end of a run is noticed.
constexpr int kRunPollMs = 100;

class RunFollower {
 public:
  explicit RunFollower(const FollowerTask& task) : task_(task) {
    if (signals_.descriptor() < 0) exit_with_failure(cannot_supervise());
    ::prctl(PR_SET_CHILD_SUBREAPER, 1);
  }

  void start(const ActiveRun& run, bool ends_all_processes);
  // Waits for one interval at most. Returns true if the command has ended, or was not started.
  bool advance();
  // Waits for the command, and ends it with the run.
  void finish_within(const ActiveRun& run);
  // The command must have been started.
  ChildProgram& command() { return child_.value(); }  // NOLINT(bugprone-unchecked-optional-access)
  // Kills all that the command has left, and waits a few seconds at most for that.
  void kill_leftovers();
  void forget_command() { child_.reset(); }
  // Returns the command's result of waitpid(), once it has ended.
  [[nodiscard]] int status() const { return status_; }
  // Returns the last signal that has asked this process to exit, or 0.
  [[nodiscard]] int end_request() const { return end_request_; }

 private:
  const FollowerTask& task_;
  const BlockedSignals signals_;
  std::optional<ChildProgram> child_;
  int end_request_ = 0;
  int status_ = 0;
};

void RunFollower::start(const ActiveRun& run, bool ends_all_processes) {
  const std::vector<ProcessInfo> lineage = own_lineage();
  std::vector<ProcessInfo> inherited = own_children().value_or(std::vector<ProcessInfo>());
  const pid_t child = fork_program([&] {
    signals_.restore();
    export_run(run.details());
    return task_.execute();
  });
  if (child < 0) exit_with_failure(cannot_supervise());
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
    if (child_ && child == child_->pid()) status_ = status;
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

bool has_children() {
  siginfo_t ignored{};
  return ::waitid(P_ALL, 0, &ignored, WEXITED | WNOHANG | WNOWAIT) == 0;
}

void RunFollower::kill_leftovers() {
  command().kill();
  const Deadline deadline = Clock::now() + kLeftoverTimeout;
  while (has_children() && Clock::now() < deadline) advance();
}

// Returns the main process of the unit if this process is its ExecReload=, and otherwise 0.
pid_t reloaded_launcher() {
  const char* const main = std::getenv("MAINPID");
  if (main == nullptr || std::getenv("SERVICE_RESULT") != nullptr) return 0;
  return static_cast<pid_t>(std::strtol(main, nullptr, 10));
}

// Returns in the keeper, with a socket. The calling process exits with the status that arrives there. The keeper notices if systemd
// ends the calling process after a timeout, because the socket is then closed.
int fork_keeper(pid_t launcher) {
  take_reload_role(ReloadRole::kCommand, launcher);
  const Result<Forked> forked = fork_with_socket();
  if (!forked.is_ok()) exit_with_failure(cannot_supervise());

  if (forked->child == 0) {
    take_reload_role(ReloadRole::kKeeper, launcher);
    return forked->socket;
  }

  int32_t status = 0;
  if (!read_fields(receive_packet(forked->socket), status)) ::_exit(1);
  exit_like(status);
}

// A daemon that the command has started may be the program's successor, so it lives as long as the run, and no longer.
[[noreturn]] void run_reload(const FollowerTask& task, const ActiveRun& run, pid_t launcher) {
  // systemd would make a process that MAINPID= names the unit's main process, in place of the launcher.
  const std::string address = NotifySocket::find(task.directory, launcher);
  ::unsetenv("NOTIFY_SOCKET");
  if (!address.empty()) ::setenv("NOTIFY_SOCKET", address.c_str(), 1);

  const int caller = fork_keeper(launcher);
  RunFollower keeper(task);
  run.follow();
  keeper.start(run, /*ends_all_processes=*/false);
  while (!keeper.advance()) {
    if (!run.is_active()) keeper.command().terminate();
    if (run.has_expired() || is_readable(caller)) keeper.command().kill();
  }

  // A reload may start the server if it finds none, and the stop may have missed that server.
  if (!run.is_active()) keeper.kill_leftovers();
  send_packet(caller, write_fields(int32_t{keeper.status()}));

  while (has_children() && !run.has_expired()) keeper.advance();
  if (has_children()) keeper.kill_leftovers();
  ::_exit(0);
}

// Returns a name that stays if the unit's command changes. Only the control group names the unit.
std::string follower_name(const FollowerTask& task) {
  const std::string groups = base::read_text_file("/proc/self/cgroup").value_or("");
  const std::string until_unit = groups.substr(0, groups.rfind(".service"));
  const std::string unit = until_unit.substr(until_unit.rfind('/') + 1);
  return task.lock + "@" + std::to_string(codec::checksum(write_fields(unit)));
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

  if (const pid_t launcher = reloaded_launcher(); launcher > 0) run_reload(task, *run, launcher);

  RunFollower follower(task);
  // systemd sets this variable only for the commands of a stop, which are meant to outlast the run.
  const bool is_stop_command = std::getenv("SERVICE_RESULT") != nullptr;
  if (!is_stop_command) run->follow();
  follower.start(*run, /*ends_all_processes=*/false);
  if (!is_stop_command) follower.finish_within(*run);
  while (is_stop_command && !follower.advance()) continue;

  if (!run->is_active()) follower.kill_leftovers();
  follower.command().exit_like_program();
}

void run_while_active(const FollowerTask& task) {
  files::record_output_files(task.directory, follower_name(task));

  RunFollower follower(task);
  notify_service_manager("READY=1");
  ::unsetenv("NOTIFY_SOCKET");

  const UnitDescription unit = task.unit.value_or(UnitDescription());
  const UnitInputs inputs(unit, "");
  RuntimeDirectories runtime_directories(unit.preserves_runtime_directory);

  for (;;) {
    const ActiveRun run = await_run(task, follower);
    if (inputs.announce_restart()) inputs.exit_for_restart();

    run.follow();
    runtime_directories.begin_run();
    follower.start(run, /*ends_all_processes=*/true);
    follower.finish_within(run);
    runtime_directories.end_run();

    // After the end of the run, the command may also have exited because it was fenced.
    if (run.is_active() || follower.end_request() != 0) follower.command().exit_like_program();
    follower.forget_command();
  }
}

}  // namespace dqlite::launcher
