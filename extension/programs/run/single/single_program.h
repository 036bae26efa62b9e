// A program under `--single`, as the supervisor's loop sees it. It passes signals, exits, reports and the decisions of its Claimant
// to its Lifecycle, and carries out the actions that result. Runs on the supervisor's only thread. A failure is printed, and begins
// the exit.
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "extension/programs/common/active_run.h"
#include "extension/programs/run/files/files_keeper.h"
#include "extension/programs/run/single/claimant.h"
#include "extension/programs/run/single/late_import.h"
#include "extension/programs/run/single/lifecycle.h"
#include "extension/programs/run/single/port_forwarder.h"
#include "extension/programs/run/single/service_command.h"
#include "extension/programs/run/single/service_watch.h"
#include "extension/programs/run/single/single_options.h"
#include "extension/programs/run/single/successor_check.h"
#include "extension/programs/run/single/wait_report.h"
#include "extension/programs/run/supervisor/child_program.h"
#include "extension/programs/run/supervisor/kill_restarts.h"
#include "extension/programs/run/supervisor/node_keeper.h"
#include "extension/programs/run/unit/runtime_directories.h"

namespace dqlite::launcher {

class SingleProgram : public Program {
 public:
  // Runs the program in a forked child, and returns an exit status if that fails.
  using Execute = std::function<int(const codec::Fence&)>;

  SingleProgram(SingleOptions options, const NodeTask& task, const std::optional<files::FilesTask>& files,
                NodeKeeper& node, ServiceCommand& command, Execute execute);

  void handle_signal(const signalfd_siginfo& signal) override;
  void handle_child(pid_t child, int status) override;
  void end_as_failed() override;
  bool has_ended(pid_t node) override;
  [[nodiscard]] Wait next_wait() const override;

  [[noreturn]] void exit_like_program() const;

 private:
  using Phase = Lifecycle::Phase;
  using Event = Lifecycle::Event;

  void handle_answer(const codec::LockAnswer& answer);
  void handle_decision(Claimant::Action decision);
  void handle_files_reports();
  void advance_import();
  void handle_program_end();
  void fail(const std::string& message);
  void begin_exit();
  void maybe_restart_unit();
  void limit_wait_of_tool();

  // The program is asked to stop only when the forwarder has settled, because it could otherwise reset a request.
  [[nodiscard]] bool has_delayed_stop() const { return delayed_signal_ || is_termination_delayed_; }
  void maybe_pass_stop_on();
  void pass_stop_on();

  void close_ports();
  bool finish_exit();
  void send_request();

  // Changes the phase, and carries out the action. An action may cause further events.
  void handle(Event event);
  void begin_claim();
  void start_program();
  void announce_run();
  void end_run();

  [[nodiscard]] std::string long_waits() const;
  [[nodiscard]] bool may_restart_program() const;
  [[nodiscard]] bool is_syncing_files() const;
  [[nodiscard]] pid_t storing_process() const;
  [[nodiscard]] Clock::duration drain_time() const;
  [[nodiscard]] bool is_waiting() const { return claimant_->state() == Claimant::State::kWaiting; }

  const SingleOptions options_;
  NodeKeeper& node_;
  ServiceCommand& command_;
  const std::string directory_;  // of the node
  const bool may_be_script_;
  const Execute execute_;
  PortForwarder forwarder_;
  std::optional<files::FilesKeeper> files_;
  std::optional<LateImport> import_;      // never set together with `files_`
  std::optional<KillRestarts> restarts_;  // set for a service
  const UnitInputs inputs_;
  WaitReport report_;
  SuccessorCheck successor_check_{options_};
  RuntimeDirectories runtime_directories_{options_.preserves_runtime_directory};
  const int timer_;  // open until the process exits; negative if the kernel has none

  Lifecycle lifecycle_;
  std::optional<Claimant> claimant_;   // always set; replaced for each claim
  std::optional<ChildProgram> child_;  // set in kRunning and kLastRun
  std::optional<ServiceWatch> watch_;  // set while `child_` is
  std::optional<ActiveRun> run_;       // may be set while `child_` is
  codec::LockAnswer last_answer_{{Code::kTimeout, "the node does not answer; see dqlite-ctl status"}};
  std::string own_address_;  // of the node
  Deadline tool_waits_until_;
  int64_t tool_began_ns_ = 0;  // by `file_clock_ns`

  std::optional<signalfd_siginfo> delayed_signal_;
  bool is_termination_delayed_ = false;
  bool is_restart_due_ = false;             // true while the remaining processes of a killed program end
  std::optional<Deadline> stop_passed_at_;  // by Clock; set from then until the program has ended

  std::optional<Deadline> drain_until_;  // by Clock; set when a signal or a failure has begun the exit
  bool has_failed_ = false;              // true if the exit status is 1, whatever the program has returned
  bool restarts_unit_ = false;           // true if the exit asks systemd for a restart
  int exit_status_ = 0;                  // in the form of waitpid()
};

}  // namespace dqlite::launcher
