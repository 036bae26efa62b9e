// The decisions of the supervisor, as pure functions.
#pragma once

#include <chrono>
#include <optional>
#include <span>
#include <string_view>
#include <vector>

#include "codec/base/clock.h"
#include "extension/programs/run/supervisor/process_table.h"

namespace dqlite::launcher {

// --- signals and job control ---

enum class Sender { kProcess, kKernel, kSupervisor };
enum class Route {
  kDrop,
  kProgram,
  kProgramGroup,
  kReturnTerminal,  // another process of the caller's group needs the terminal
};

// Returns what to do with a signal that the program's parent has received.
Route route_signal(int signal, Sender sender);
// True for the signals with which users and service managers end a program.
bool asks_to_end(int signal);
// True if a launcher under --single is to exit. This includes the stop signals of container images. `shares_terminal` is true if the
// sender is a process on the launcher's terminal, which may relay a resize.
bool stops_launcher(int signal, Sender sender, bool shares_terminal);

// The time in which a script's trap can end its background commands. A second signal may cut a graceful shutdown short, but
// with kLeftoverTimeout or more, a command could be killed without any signal.
inline constexpr std::chrono::seconds kTrapTimeout{4};

struct ScriptCommand {
  pid_t pid = 0;
  bool awaits_trap = false;  // true if it gets the signal only after kTrapTimeout

  bool operator==(const ScriptCommand&) const = default;
};

// Returns who gets a signal to the supervisor's group besides the program: the commands of a shell, which cannot forward a
// signal while it waits for one of them. Any other process signals its own workers. `members` is from group_members().
std::vector<ScriptCommand> commands_to_signal(int signal, std::span<const ProcessInfo> members);

// The process group that has the terminal. kNone means that there is no terminal.
enum class Foreground { kNone, kCaller, kProgram, kOtherJob };
enum class StopAction { kIgnore, kGiveTerminal, kStopSupervisor, kStopCallerGroup };

// Returns what to do when `signal` has stopped the program. `is_requested`: the supervisor has forwarded SIGTSTP.
StopAction react_to_stop(int signal, Foreground foreground, bool is_requested);

struct Invocation {
  bool leads_group = false;
  bool is_child_of_shell = false;
  bool reads_terminal = false;
  bool is_in_pipeline = false;
};

// True if no other process of the caller's group is likely to use the terminal while the program runs.
bool has_terminal_to_itself(const Invocation& invocation);

// --- processes that outlive the program ---

// With a longer time, the last upload would not fit into the ten seconds of `docker stop`.
inline constexpr std::chrono::seconds kLeftoverTimeout{6};
// A program that has handled a signal may have passed it on, and a second signal would cut a graceful shutdown short.
inline constexpr std::chrono::seconds kRepeatedSignalDelay{2};

struct ProgramEnd {
  int signal = 0;  // the signal that has asked the program to end, or 0
  bool was_handled = false;
  bool has_reached_group = false;
  bool ends_container = false;  // also true under --single, where no process may outlive the program either
};

struct LeftoverPlan {
  bool is_awaited = false;
  int signal = 0;
  std::chrono::seconds delay{0};  // from the program's exit to the signal
};

// Returns how to end a process that the program has left running.
LeftoverPlan plan_leftover(const ProgramEnd& end, const ProcessInfo& process, bool is_in_group);

// --- restarts of the node ---

class RestartPolicy {
 public:
  static constexpr int kMaxRestarts = 5;
  // A node that has run for this long is not in a crash loop.
  static constexpr std::chrono::seconds kStableTime{10};

  // Returns the pause before the next start, or nothing if the node keeps failing. `uptime` counts from its open.
  std::optional<std::chrono::milliseconds> after_failure(Clock::duration uptime);

 private:
  int restarts_ = 0;
};

// --- restarts of a program that the library has killed ---

// Shells report a program that a signal has ended with this plus its number.
inline constexpr int kSignalExitBase = 128;

// True if this result of waitpid() is that of a process that SIGKILL has ended, or of a script that reports such an end.
bool is_kill_status(int status);

class KillLimit {
 public:
  static constexpr size_t kMaxRestarts = 3;
  static constexpr std::chrono::minutes kPeriod{10};

  // True if the program may be restarted now. The restart is then counted.
  bool admit(Clock::time_point now);

 private:
  std::vector<Clock::time_point> restarts_;
};

// --- containers ---

bool is_shell(std::string_view command);
// `lineage` is this process and its ancestors. True if the container ends when this process exits.
bool is_main_process_of_container(std::span<const ProcessInfo> lineage);
// True if the SIGTERM that stops the container ends at a shell.
bool is_hidden_behind_shell(std::span<const ProcessInfo> lineage);

}  // namespace dqlite::launcher
