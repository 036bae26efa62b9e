#include "extension/programs/ctl/commands/moved_program.h"

#include <iostream>
#include <thread>

#include "extension/programs/ctl/terminal/terminal.h"

namespace dqlite::ctl {
namespace {

constexpr std::chrono::seconds kPortWait{2};
constexpr std::chrono::milliseconds kServiceInterval{50};

// Returns false if the wait must end.
bool poll_run(const Invocation& invocation, Deadline deadline, LockReport& run) {
  if (stop_signal() != 0 || Clock::now() >= deadline) return false;

  std::this_thread::sleep_for(kServiceInterval);
  run = held_lock(invocation);
  return true;
}

Status await_health_check(const Invocation& invocation, const std::string& program, LockReport run,
                          Deadline deadline) {
  for (const std::optional<uint64_t> epoch = run.epoch; run.service != ServiceState::kServing;) {
    if (!poll_run(invocation, deadline, run)) {
      return {
          Code::kTimeout,
          (stop_signal() != 0 ? "interrupted: " : "timed out: ") + program +
              " has started, but does not pass its health check yet; 'dqlite-ctl status' has the cause; if it is not just starting, move it back with another switchover"};
    }
    if (run.epoch && run.epoch != epoch)
      return {
          Code::kRefused,
          "switchover failed: " + program +
              " has exited or was stopped before it passed its health check; see its log, and 'dqlite-ctl status'"};
  }
  return Status::ok();
}

}  // namespace

LockReport held_lock(const Invocation& invocation) {
  const Result<std::vector<LockReport>> locks = invocation.target.locks();
  if (!locks.is_ok()) return {};

  for (const LockReport& lock : *locks) {
    if (lock.holder && invocation.option("single", lock.name) == lock.name) return lock;
  }
  return {};
}

Status await_service(const Invocation& invocation, const std::string& address, Deadline deadline) {
  const std::string program = "the program" + (address.empty() ? "" : " on " + address);
  const Deadline ports_due_at = Clock::now() + kPortWait;

  LockReport run = held_lock(invocation);
  const auto is_starting = [&run] {
    return run.service == ServiceState::kStarting || run.service == ServiceState::kFailing;
  };
  const auto is_unknown = [&run] { return run.epoch && run.state == ProgramState::kUnknown; };
  const auto has_check = [&run] { return run.failed_runs.has_value(); };
  while (!has_check() && (is_starting() || is_unknown()) && poll_run(invocation, ports_due_at, run)) {
  }
  if (has_check()) return await_health_check(invocation, program, run, deadline);

  if (is_starting())
    std::cerr
        << "warning: " << program
        << " has not opened a port of --forward yet, or a run has just crashed; unless it is still starting, see its log\n";
  return Status::ok();
}

}  // namespace dqlite::ctl
