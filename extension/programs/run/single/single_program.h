// A program under `--single`, as the supervisor's loop sees it. It waits for the lock, runs the program as a ChildProgram, and
// carries out what its Claimant decides. If the claimant has ended the program, it waits again with a new claim.
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "extension/programs/run/files/files_keeper.h"
#include "extension/programs/run/single/claimant.h"
#include "extension/programs/run/single/port_forwarder.h"
#include "extension/programs/run/single/service_watch.h"
#include "extension/programs/run/single/single_options.h"
#include "extension/programs/run/single/wait_report.h"
#include "extension/programs/run/supervisor/child_program.h"
#include "extension/programs/run/supervisor/node_keeper.h"

namespace dqlite::launcher {

class SingleProgram : public Program {
 public:
  // Runs the program in a forked child, and returns an exit status if that fails.
  using Execute = std::function<int(const codec::Fence&)>;

  SingleProgram(SingleOptions options, const std::optional<files::FilesTask>& files, NodeKeeper& node,
                bool may_be_script, Execute execute);

  void handle_signal(const signalfd_siginfo& signal) override;
  void handle_child(pid_t child, int status) override;
  void end_as_failed() override;
  bool has_ended(pid_t node) override;
  [[nodiscard]] Wait next_wait() const override;

  [[noreturn]] void exit_like_program() const;

 private:
  void begin_claim();
  void send_request();
  void handle_answer(const codec::LockAnswer& answer);
  void carry_out(Claimant::Action action);
  void begin_run();
  void advance_files();
  void start_program();
  void end_program();
  void end_run();
  [[nodiscard]] bool is_syncing_files() const;
  [[nodiscard]] Clock::duration drain_time() const;
  void begin_exit();
  bool finish_exit();
  void fail(const std::string& message);
  [[nodiscard]] bool is_waiting() const { return claimant_->state() == Claimant::State::kWaiting; }

  const SingleOptions options_;
  NodeKeeper& node_;
  const bool may_be_script_;
  const Execute execute_;
  PortForwarder forwarder_;
  std::optional<files::FilesKeeper> files_;
  WaitReport report_;
  const int timer_;  // open until the process exits; negative if the kernel has none

  std::optional<Claimant> claimant_;  // always set
  bool has_lost_contact_ = false;     // true if the last run has ended because the lock could not be renewed
  bool has_claimed_ = false;          // true once a request was sent
  // True from the grant until the release. With --files, that is longer than `child_` exists.
  bool is_in_run_ = false;
  std::optional<ChildProgram> child_;
  std::optional<ServiceWatch> watch_;  // set while `child_` is
  std::string own_address_;            // of the node

  std::optional<Deadline> drain_until_;  // by Clock; set when a signal or a failure has begun the exit
  bool has_listed_returned_ = false;     // true once a release has had the forwarder's returned connections
  bool must_exit_ = false;
  bool has_failed_ = false;
  int exit_status_ = 0;  // in the form of waitpid()
};

}  // namespace dqlite::launcher
