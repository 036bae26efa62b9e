#include "extension/programs/run/supervisor/rules.h"

#include <sys/wait.h>

#include <algorithm>
#include <csignal>

namespace dqlite::launcher {
namespace {

constexpr std::chrono::milliseconds kFirstRestartPause{125};

// True for an init that forwards signals to one child, and exits with it.
bool is_container_init(const ProcessInfo& process) {
  constexpr std::string_view kInits[] = {"tini",      "tini-static", "docker-init",
                                         "dumb-init", "catatonit",   "podman-init"};
  return process.pid == 1 && std::ranges::contains(kInits, process.command);
}

bool is_terminal_access(int signal) {
  return signal == SIGTTIN || signal == SIGTTOU;
}

// A shell runs no trap while it waits for a foreground command. It starts a background command with SIGINT ignored.
bool may_forward_sigterm(const ProcessInfo& shell, const ProcessInfo& child) {
  return shell.catches(SIGTERM) && child.ignores(SIGINT);
}

// A shell starts a background command with SIGINT ignored, which a server may undo, and with /dev/null as its input.
bool seems_in_background(const ProcessInfo& shell, const ProcessInfo& child) {
  return (child.ignores(SIGINT) && !shell.ignores(SIGINT)) || (child.reads_null && !shell.reads_null);
}

void add_script_commands(int signal, std::span<const ProcessInfo> members, const ProcessInfo& parent,
                         bool parent_awaits_trap, std::vector<ScriptCommand>& commands) {
  if (!is_shell(parent.command)) return;

  for (const ProcessInfo& child : members) {
    if (child.parent != parent.pid) continue;

    const bool awaits_trap =
        parent_awaits_trap || (parent.catches(signal) && seems_in_background(parent, child));
    // A command keeps running after a reload, so nothing shows whether the trap has forwarded such a signal.
    if (awaits_trap && !asks_to_end(signal)) continue;

    if (!child.ignores(signal)) commands.push_back({child.pid, awaits_trap});
    add_script_commands(signal, members, child, awaits_trap, commands);
  }
}

}  // namespace

Route route_signal(int signal, Sender sender) {
  if (signal == SIGCONT) return Route::kProgramGroup;
  if (sender == Sender::kSupervisor) return Route::kDrop;
  if (signal == SIGTSTP) return Route::kProgramGroup;
  if (sender == Sender::kProcess) return Route::kProgram;

  if (signal == SIGCHLD) return Route::kDrop;
  if (is_terminal_access(signal)) return Route::kReturnTerminal;
  const bool is_from_terminal =
      signal == SIGINT || signal == SIGQUIT || signal == SIGHUP || signal == SIGWINCH;
  return is_from_terminal ? Route::kProgramGroup : Route::kProgram;
}

bool asks_to_end(int signal) {
  return signal == SIGTERM || signal == SIGINT || signal == SIGQUIT;
}

// SIGUSR1 and SIGUSR2 do not count, because most servers reload or reopen their logs on them.
bool stops_launcher(int signal, Sender sender, bool shares_terminal) {
  constexpr int kSystemdHalt = 37;  // SIGRTMIN+3 as container runtimes count it, whatever the C library
  if (signal == SIGHUP) return sender == Sender::kKernel;  // a process asks for a reload
  if (signal == SIGWINCH) return sender == Sender::kProcess && !shares_terminal;
  return asks_to_end(signal) || signal == SIGPWR || signal == kSystemdHalt;
}

std::vector<ScriptCommand> commands_to_signal(int signal, std::span<const ProcessInfo> members) {
  std::vector<ScriptCommand> commands;
  if (!members.empty()) add_script_commands(signal, members, members.front(), false, commands);
  return commands;
}

StopAction react_to_stop(int signal, Foreground foreground, bool is_requested) {
  if (is_requested) return StopAction::kStopSupervisor;
  if (foreground == Foreground::kNone) return StopAction::kIgnore;

  // A handler, such as readline's, may raise the signal again after the program has got the terminal.
  if (is_terminal_access(signal))
    return foreground == Foreground::kOtherJob ? StopAction::kStopCallerGroup : StopAction::kGiveTerminal;

  // SIGSTOP counts too, because some programs answer Ctrl-Z with it.
  return foreground == Foreground::kProgram ? StopAction::kStopCallerGroup : StopAction::kIgnore;
}

bool has_terminal_to_itself(const Invocation& invocation) {
  if (invocation.is_in_pipeline) return false;
  // A script gives a background command /dev/null as its input.
  return invocation.leads_group || (invocation.is_child_of_shell && invocation.reads_terminal);
}

LeftoverPlan plan_leftover(const ProgramEnd& end, const ProcessInfo& process, bool is_in_group) {
  const bool reacts = end.signal != 0 && !process.ignores(end.signal);
  // Outside a container, a daemon or a command under nohup is meant to keep running.
  if (!end.ends_container && !(is_in_group && reacts)) return {};
  if (is_in_group && reacts && end.has_reached_group) return {.is_awaited = true};

  LeftoverPlan plan{.is_awaited = true, .signal = SIGTERM};
  if (reacts && asks_to_end(end.signal)) plan.signal = end.signal;
  if (end.was_handled) plan.delay = kRepeatedSignalDelay;
  return plan;
}

std::optional<std::chrono::milliseconds> RestartPolicy::after_failure(Clock::duration uptime) {
  if (uptime >= kStableTime) restarts_ = 0;
  if (restarts_ == kMaxRestarts) return std::nullopt;
  return kFirstRestartPause * (1 << restarts_++);
}

bool is_kill_status(int status) {
  if (WIFSIGNALED(status)) return WTERMSIG(status) == SIGKILL;
  return WIFEXITED(status) && WEXITSTATUS(status) == kSignalExitBase + SIGKILL;
}

bool KillLimit::admit(Clock::time_point now) {
  std::erase_if(restarts_, [now](Clock::time_point restart) { return now - restart >= kPeriod; });
  if (restarts_.size() == kMaxRestarts) return false;

  restarts_.push_back(now);
  return true;
}

bool is_shell(std::string_view command) {
  constexpr std::string_view kShells[] = {"sh", "ash", "bash", "dash", "ksh", "mksh", "zsh"};
  return std::ranges::contains(kShells, command);
}

bool is_main_process_of_container(std::span<const ProcessInfo> lineage) {
  if (lineage.size() == 1) return lineage[0].pid == 1;
  return lineage.size() == 2 && is_container_init(lineage[1]);
}

bool is_hidden_behind_shell(std::span<const ProcessInfo> lineage) {
  if (lineage.empty() || lineage.back().pid != 1) return false;

  bool is_hidden = false;
  for (size_t i = 1; i < lineage.size(); i++) {
    const ProcessInfo& parent = lineage[i];
    const ProcessInfo& child = lineage[i - 1];
    if (is_container_init(parent)) break;

    const bool has_job_control = parent.group != child.group;
    if (!is_shell(parent.command) || has_job_control) return false;
    if (!may_forward_sigterm(parent, child)) is_hidden = true;
  }
  return is_hidden;
}

}  // namespace dqlite::launcher
