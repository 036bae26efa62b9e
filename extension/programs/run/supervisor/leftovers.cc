#include "extension/programs/run/supervisor/leftovers.h"

#include <algorithm>
#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <utility>

#include "extension/programs/run/messages.h"
#include "extension/programs/run/supervisor/program_signals.h"

namespace dqlite::launcher {
namespace {

// A process whose disk hangs does not exit.
constexpr std::chrono::seconds kKilledExitTimeout{1};

void warn_of_leftover(pid_t process, bool is_killed) {
  print_warning(formatted(
      "process {} is still running {} s after the program has exited: {}; if a script starts the server, use "
      "exec there",
      std::abs(process), kLeftoverTimeout.count(), is_killed ? "it is killed" : "the node stops without it"));
}

}  // namespace

Leftovers::Leftovers(pid_t program, std::vector<ProcessInfo> inherited)
    : program_(program), inherited_(std::move(inherited)) {}

bool Leftovers::advance(const ProgramEnd& end, Clock::duration since_exit, const LauncherProcesses& own) {
  if (end.signal == 0 && !end.ends_container) return true;

  std::vector<pid_t> awaited;
  for (const ProcessInfo& process : find(own)) {
    const LeftoverPlan plan = plan_leftover(end, process, process.group == program_);
    const bool was_signaled = has_sent(process.pid, end.signal) || has_sent(process.pid, SIGTERM);
    // A server may ignore the signal once its shutdown has begun.
    if (plan.is_awaited || was_signaled) awaited.push_back(process.pid);

    const bool is_due = plan.signal != 0 && since_exit >= plan.delay;
    if (!is_due || was_signaled) continue;

    // After a refusal, the process may still exit by itself.
    if (asks_to_end(plan.signal)) signaled_[process.pid] = plan.signal;
    (void)send_signal(process.pid, plan.signal);
  }
  if (awaited.empty()) return true;
  if (since_exit < kLeftoverTimeout) return false;

  if (!std::exchange(has_warned_, true)) warn_of_leftover(awaited.front(), end.ends_container);
  if (!end.ends_container) return true;

  // They would die with the container anyway, and must not commit after the last upload.
  for (const pid_t process : awaited) send(process, SIGKILL);
  return since_exit >= kLeftoverTimeout + kKilledExitTimeout;
}

void Leftovers::kill_all(const LauncherProcesses& own) {
  for (const ProcessInfo& process : find(own)) send(process.pid, SIGKILL);
}

void Leftovers::send(pid_t process, int signal) {
  if (asks_to_end(signal)) signaled_[process] = signal;
  const Status sent = send_signal(process, signal);
  if (sent.is_ok() || is_out_of_reach_) return;

  is_out_of_reach_ = signal == SIGKILL || asks_to_end(signal);
  if (!is_out_of_reach_) return print_warning(sent.message());
  print_problem(LOG_ERR, "exiting, because the program cannot be stopped: " + sent.message());
}

bool Leftovers::has_sent(pid_t process, int signal) const {
  const auto found = signaled_.find(process);
  return found != signaled_.end() && found->second == signal;
}

std::vector<ProcessInfo> Leftovers::find(const LauncherProcesses& own) const {
  std::optional<std::vector<ProcessInfo>> children = own_children();
  if (!children) {
    if (::kill(-program_, 0) != 0 && errno == ESRCH) return {};
    return {ProcessInfo{.pid = -program_, .group = program_}};
  }

  std::erase_if(*children, [&](const ProcessInfo& child) {
    return child.pid == own.node || child.pid == own.relay || child.pid == own.files ||
           std::ranges::contains(inherited_, child.pid, &ProcessInfo::pid);
  });
  return *children;
}

}  // namespace dqlite::launcher
