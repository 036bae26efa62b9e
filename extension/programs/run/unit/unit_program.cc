#include "extension/programs/run/unit/unit_program.h"

#include <sys/wait.h>
#include <unistd.h>

#include "codec/base/io/trusted_path.h"
#include "extension/programs/common/unit_restart.h"
#include "extension/programs/run/messages.h"
#include "extension/programs/run/supervisor/child_program.h"

namespace dqlite::launcher {
namespace {

class UnitProgram {
 public:
  UnitProgram(const UnitDescription& unit, const Launch& launch) : unit_(unit), processes_(unit, launch) {}

  [[noreturn]] void run(const std::string& directory, const std::optional<RunDetails>& announced);

 private:
  [[nodiscard]] bool has_exited() const { return processes_.main_status().has_value(); }
  [[nodiscard]] bool must_stop() const { return has_exited() || processes_.stop_request() != 0; }
  [[nodiscard]] Deadline stop_deadline() const {
    return unit_.stop_timeout ? Clock::now() + *unit_.stop_timeout : Deadline::max();
  }

  Status start();
  void serve(const std::optional<RunDetails>& announced);
  Status run_command(const UnitDescription::Command& command, const std::function<bool()>& is_cancelled,
                     Deadline deadline);
  void run_stop_commands();
  void end_processes();
  void await_followers(const ActiveRun& run);
  void remove_pid_file() const;

  const UnitDescription& unit_;
  UnitProcesses processes_;
  std::optional<ActiveRun> run_;
};

void UnitProgram::run(const std::string& directory, const std::optional<RunDetails>& announced) {
  remove_pid_file();
  ::lseek(STDIN_FILENO, 0, SEEK_SET);  // an earlier run may have read a file of StandardInput=
  if (const Status spawned = processes_.start_main(directory); !spawned.is_ok()) exit_with_failure(spawned);

  const Status started = start();
  if (!started.is_ok()) print_problem(LOG_ERR, started.in("the service has failed to start").message());
  if (started.is_ok() && !must_stop()) serve(announced);

  end_processes();
  processes_.close();
  remove_pid_file();
  if (run_) await_followers(*run_);
  if (!started.is_ok()) ::_exit(1);

  // systemd would take this status of the program for the launcher's request, and so for a success.
  const int status = processes_.main_status().value_or(0);
  if (!unit_.inputs.empty() && WIFEXITED(status) && WEXITSTATUS(status) == kUnitRestartStatus) ::_exit(1);
  exit_like(status);
}

Status UnitProgram::start() {
  processes_.wait_until([this] { return processes_.has_started() || must_stop(); });
  for (const UnitDescription::Command& command : unit_.start_post) {
    if (!must_stop())
      DQLITE_TRY(run_command(
          command, [this] { return must_stop(); }, Deadline::max()));
  }
  return Status::ok();
}

void UnitProgram::serve(const std::optional<RunDetails>& announced) {
  if (announced) {
    Result<ActiveRun> run = ActiveRun::announce(*announced);
    if (run.is_ok()) run_.emplace(std::move(*run));
    if (!run.is_ok())
      print_problem(LOG_ERR, run.status()
                                 .in("reloads and further units will not work until the service is restarted")
                                 .message());
  }

  processes_.wait_until([this] { return must_stop(); });
  if (run_) run_->end();
  run_stop_commands();
}

// A command that is cancelled has not failed.
Status UnitProgram::run_command(const UnitDescription::Command& command,
                                const std::function<bool()>& is_cancelled, Deadline deadline) {
  DQLITE_TRY(processes_.start_command(command.words));
  const bool is_in_time =
      processes_.wait_until([&] { return processes_.command_status() || is_cancelled(); }, deadline);
  processes_.kill_command();

  if (!is_in_time) return {Code::kTimeout, command.words.front() + " has timed out"};
  if (processes_.command_status().value_or(0) == 0 || command.may_fail) return Status::ok();
  return {Code::kRefused, command.words.front() + " has failed"};
}

void UnitProgram::run_stop_commands() {
  for (const UnitDescription::Command& command : unit_.stop) {
    const Status stopped = run_command(
        command, [] { return false; }, stop_deadline());
    if (!stopped.is_ok()) return print_warning(stopped.in("ExecStop=").message());
  }
}

// SIGINT and SIGQUIT come from RestartKillSignal=, or from an operator.
void UnitProgram::end_processes() {
  // After a crash, the next run is more urgent than the remaining processes, to which the supervisor gives only a few seconds.
  const int request = processes_.stop_request();
  if (has_exited() && request == 0) return;

  const Deadline deadline = stop_deadline();
  processes_.signal_service(request == 0 || request == SIGTERM ? unit_.kill_signal : request);
  processes_.signal_service(SIGCONT);
  processes_.wait_until([this] { return has_exited(); }, deadline);

  // A script that has started the server without exec exits first.
  if (has_exited() && !unit_.signals_all_processes) processes_.signal_all(SIGTERM);
  const auto have_ended = [&] { return has_exited() && (request == 0 || !processes_.has_processes()); };
  if (processes_.wait_until(have_ended, deadline)) return;

  do {
    processes_.signal_all(SIGKILL);
  } while (!processes_.wait_until([this] { return has_exited(); }, stop_deadline()));
}

// Their last changes must precede the release of the lock.
void UnitProgram::await_followers(const ActiveRun& run) {
  constexpr std::chrono::seconds kKillTime{1};
  const auto have_ended = [&run] { return !run.has_followers(); };
  processes_.wait_until(have_ended, Clock::now() + kLeftoverTimeout);
  run.expire();
  processes_.wait_until(have_ended, Clock::now() + kKillTime);
}

void UnitProgram::remove_pid_file() const {
  if (!unit_.pid_file.empty()) base::remove_file(unit_.pid_file);
}

}  // namespace

void run_unit_program(const UnitDescription& unit, const Launch& launch, const std::string& directory,
                      const std::optional<RunDetails>& announced) {
  close_descriptors_as_exec_would();
  UnitProgram(unit, launch).run(directory, announced);
}

}  // namespace dqlite::launcher
