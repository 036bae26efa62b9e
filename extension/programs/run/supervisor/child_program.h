// A program that is the supervisor's child, and leads a process group. The supervisor stands in for it: it forwards
// signals, stops when job control stops the program, and exits as the program did.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <optional>
#include <span>
#include <vector>

#include "codec/base/clock.h"
#include "extension/programs/run/supervisor/group_witness.h"
#include "extension/programs/run/supervisor/leftovers.h"
#include "extension/programs/run/supervisor/program.h"
#include "extension/programs/run/supervisor/rules.h"
#include "extension/programs/run/supervisor/terminal.h"

namespace dqlite::launcher {

// True if no further run of the program may follow this signal to its parent.
bool asks_launcher_to_stop(const signalfd_siginfo& signal);
// Called in the process that is to become the program.
void begin_as_child_program(pid_t supervisor);
// Forks a program that leads a process group, and exits with the result of `execute`. Returns its ID, or -1 with errno.
pid_t fork_program(const std::function<int()>& execute);
// Ends this process as a child with this result of waitpid() has ended.
[[noreturn]] void exit_like(int status);

class ChildProgram : public Program {
 public:
  // `lineage` and `inherited` are own_lineage() and own_children() from before the fork. With `ends_all_processes`, none of
  // the program's processes outlives it. `may_be_script`: see NodeTask.
  ChildProgram(pid_t pid, std::span<const ProcessInfo> lineage, std::vector<ProcessInfo> inherited,
               bool ends_all_processes, bool may_be_script);

  [[nodiscard]] pid_t pid() const { return pid_; }
  [[nodiscard]] int terminal_descriptor() const { return terminal_.descriptor(); }
  [[nodiscard]] int witness_descriptor() const { return witness_.descriptor(); }
  [[nodiscard]] bool has_exited() const { return exited_at_.has_value(); }
  [[nodiscard]] bool has_succeeded() const { return has_exited() && status_ == 0; }
  // True if the supervisor must exit, because the kernel has refused a signal that was to end one of the program's processes.
  [[nodiscard]] bool is_out_of_reach() const { return leftovers_.is_out_of_reach(); }

  // Sends SIGTERM, unless the program has got it already. A shell script's foreground commands get it too.
  void terminate();
  // Continues the program's group if it is stopped, so that it can handle a signal.
  void resume() { signal_group(SIGCONT); }
  // Kills the program and all its processes.
  void kill();
  // Has the effect of `ends_all_processes`.
  void end_all_processes() { ends_container_ = true; }
  // Like `has_ended`, for a launcher that has more processes than the node.
  bool has_ended_except(const LauncherProcesses& own);

  void handle_signal(const signalfd_siginfo& signal) override;
  void handle_child(pid_t child, int status) override;
  void end_as_failed() override;
  bool has_ended(pid_t node) override { return has_ended_except({.node = node}); }
  [[nodiscard]] Wait next_wait() const override;

  [[noreturn]] void exit_like_program() const;

 private:
  struct DelayedSignal {
    pid_t process;
    int signal;
    Deadline due_at;
  };

  [[nodiscard]] ProgramEnd describe_end() const;
  void signal_program(int signal);
  // Without `reaches_all`, background commands are left to the trap of their script.
  void signal_program_and_commands(int signal, bool reaches_all);
  void send_delayed_signals();
  void signal_group(int signal);
  void handle_stop(int signal);
  void handle_stop_of_caller();
  void stop_with_program(pid_t target, int signal);

  const pid_t pid_;
  bool ends_container_;
  Terminal terminal_;
  Leftovers leftovers_;
  GroupWitness witness_;
  std::deque<DelayedSignal> delayed_signals_;

  std::map<int, Route> last_routes_;  // by signal
  int end_request_ = 0;               // the last signal that has asked only the program to end
  bool is_stop_requested_ = false;
  bool is_killed_ = false;
  std::optional<Deadline> kill_at_;  // set by end_as_failed()
  std::optional<Clock::time_point> exited_at_;
  int status_ = 0;
};

}  // namespace dqlite::launcher
