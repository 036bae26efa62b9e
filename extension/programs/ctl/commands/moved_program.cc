#include "extension/programs/ctl/commands/moved_program.h"

#include <iostream>
#include <thread>

#include "extension/programs/ctl/terminal/terminal.h"

namespace dqlite::ctl {
namespace {

constexpr std::chrono::seconds kPortWait{2};
constexpr std::chrono::milliseconds kServiceInterval{50};

// Some columns of dqlite_single. They are empty if they are unknown, as under a new leader before the next renewal.
struct RunState {
  std::string epoch;
  std::string state;
  std::string service;
  bool has_check = false;
};

RunState run_state(const Invocation& invocation) {
  const Table lock = held_lock(invocation);
  if (lock.rows.empty()) return {};
  return {lock.at(0, "epoch").text, lock.at(0, "state").text, lock.at(0, "service").text,
          !lock.at(0, "failed_runs").text.empty()};
}

// Returns false if the wait must end.
bool poll_run(const Invocation& invocation, Deadline deadline, RunState& run) {
  if (stop_signal() != 0 || Clock::now() >= deadline) return false;

  std::this_thread::sleep_for(kServiceInterval);
  run = run_state(invocation);
  return true;
}

Status await_health_check(const Invocation& invocation, const std::string& program, RunState run,
                          Deadline deadline) {
  for (const std::string epoch = run.epoch; run.service != "serving";) {
    if (!poll_run(invocation, deadline, run)) {
      return {
          Code::kTimeout,
          (stop_signal() != 0 ? "interrupted: " : "timed out: ") + program +
              " has started, but does not pass its health check yet; 'dqlite-ctl status' has the cause; if it is not just starting, move it back with another switchover"};
    }
    if (!run.epoch.empty() && run.epoch != epoch)
      return {
          Code::kRefused,
          "switchover failed: " + program +
              " has exited or was stopped before it passed its health check; see its log, and 'dqlite-ctl status'"};
  }
  return Status::ok();
}

}  // namespace

Table held_lock(const Invocation& invocation) {
  const Result<Table> locks = invocation.target.locks();
  if (!locks.is_ok()) return {};

  for (size_t row = 0; row < locks->rows.size(); row++) {
    const std::string name = locks->at(row, "name").text;
    if (locks->at(row, "holder").type != Cell::Type::kNull && invocation.option("single", name) == name)
      return {locks->columns, {locks->rows[row]}};
  }
  return {};
}

Status await_service(const Invocation& invocation, const std::string& address, Deadline deadline) {
  const std::string program = "the program" + (address.empty() ? "" : " on " + address);
  const Deadline ports_due_at = Clock::now() + kPortWait;

  RunState run = run_state(invocation);
  const auto is_starting = [&run] { return run.service == "starting" || run.service == "failing"; };
  const auto is_unknown = [&run] { return !run.epoch.empty() && run.state.empty(); };
  while (!run.has_check && (is_starting() || is_unknown()) && poll_run(invocation, ports_due_at, run)) {
  }
  if (run.has_check) return await_health_check(invocation, program, run, deadline);

  if (is_starting())
    std::cerr
        << "warning: " << program
        << " has not opened a port of --forward yet, or a run has just crashed; unless it is still starting, see its log\n";
  return Status::ok();
}

}  // namespace dqlite::ctl
