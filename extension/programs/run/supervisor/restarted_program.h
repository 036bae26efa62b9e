// The program of --serve as the supervisor's child. It is a ChildProgram, which is replaced if the library has killed it
// (kill_restarts.h). The node keeps running meanwhile. Runs on the supervisor's only thread.
#pragma once

#include <functional>
#include <optional>
#include <vector>

#include "extension/programs/run/supervisor/child_program.h"
#include "extension/programs/run/supervisor/kill_restarts.h"
#include "extension/programs/run/supervisor/node_keeper.h"

namespace dqlite::launcher {

class RestartedProgram : public Program {
 public:
  // `execute` runs the program in a forked child, and returns an exit status if that fails. The other arguments describe the first run,
  // as for ChildProgram. It must not have passed its gate yet.
  RestartedProgram(pid_t first, std::vector<ProcessInfo> lineage, std::vector<ProcessInfo> inherited,
                   const NodeTask& task, NodeKeeper& node, std::function<int()> execute);

  void handle_signal(const signalfd_siginfo& signal) override;
  void handle_child(pid_t child, int status) override;
  void end_as_failed() override;
  bool has_ended(pid_t node) override;
  [[nodiscard]] Wait next_wait() const override { return child_->next_wait(); }

  [[noreturn]] void exit_like_program() const { child_->exit_like_program(); }

 private:
  void watch(pid_t child);
  bool restart();

  const std::vector<ProcessInfo> lineage_;
  const std::vector<ProcessInfo> inherited_;
  const bool may_be_script_;
  NodeKeeper& node_;
  const std::function<int()> execute_;

  KillRestarts restarts_;
  std::optional<ChildProgram> child_;  // always set
  bool is_restart_due_ = false;
  bool must_exit_ = false;
};

}  // namespace dqlite::launcher
