#include "extension/programs/run/supervisor/restarted_program.h"

#include <sys/wait.h>

#include <csignal>
#include <utility>

#include "extension/programs/run/messages.h"

namespace dqlite::launcher {

RestartedProgram::RestartedProgram(pid_t first, std::vector<ProcessInfo> lineage,
                                   std::vector<ProcessInfo> inherited, const NodeTask& task, NodeKeeper& node,
                                   std::function<int()> execute)
    : lineage_(std::move(lineage)),
      inherited_(std::move(inherited)),
      may_be_script_(task.may_be_script),
      node_(node),
      execute_(std::move(execute)),
      restarts_(task.directory) {
  restarts_.begin_run();
  watch(first);
}

void RestartedProgram::watch(pid_t child) {
  child_.emplace(child, lineage_, inherited_, is_main_process_of_container(lineage_), may_be_script_);
}

void RestartedProgram::handle_signal(const signalfd_siginfo& signal) {
  must_exit_ |= asks_launcher_to_stop(signal);
  child_->handle_signal(signal);
}

void RestartedProgram::handle_child(pid_t child, int status) {
  child_->handle_child(child, status);
  if (child != child_->pid() || WIFSTOPPED(status) || must_exit_) return;

  is_restart_due_ = restarts_.admit(status);
  // The workers of a killed server would keep its port.
  if (is_restart_due_) child_->end_all_processes();
}

void RestartedProgram::end_as_failed() {
  must_exit_ = true;
  child_->end_as_failed();
}

bool RestartedProgram::has_ended(pid_t node) {
  if (!child_->has_ended(node)) return false;

  const bool may_restart = std::exchange(is_restart_due_, false) && !must_exit_ && !child_->is_out_of_reach();
  return !may_restart || !restart();
}

// Returns false if no process can be started.
bool RestartedProgram::restart() {
  restarts_.begin_run();
  const pid_t child = fork_program(execute_);
  if (child < 0) {
    print_problem(LOG_ERR, cannot_supervise().message());
    return false;
  }

  watch(child);
  node_.set_program(child);
  return true;
}

}  // namespace dqlite::launcher
