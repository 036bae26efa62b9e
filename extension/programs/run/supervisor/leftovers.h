// Ends the processes that the program has left running, such as the server of an entry-point script without `exec`.
//
// They are children of the supervisor, which is a subreaper. Each gets one signal, and ends its own workers. Without
// /proc, the program's process group takes their place.
#pragma once

#include <map>
#include <vector>

#include "codec/base/clock.h"
#include "extension/programs/run/supervisor/rules.h"

namespace dqlite::launcher {

// The children that belong to dqlite-run itself, and are left alone. They may be younger than the program.
struct LauncherProcesses {
  pid_t node = 0;
  pid_t relay = 0;  // of --forward
  pid_t files = 0;  // stores the files, or imports the database
};

class Leftovers {
 public:
  // `inherited`: the children that dqlite-run had before the program, such as a logger or a proxy. They are left alone.
  Leftovers(pid_t program, std::vector<ProcessInfo> inherited);

  // Sends the signals that are due. Returns true if nothing is left to wait for.
  bool advance(const ProgramEnd& end, Clock::duration since_exit, const LauncherProcesses& own);
  void kill_all(const LauncherProcesses& own);

  // Sends a signal to one of the program's processes, or to its group. `advance` does not repeat it.
  void send(pid_t process, int signal);
  [[nodiscard]] bool has_sent(pid_t process, int signal) const;
  // True if the kernel has refused a signal that was to end a process, so that waiting is in vain. The cause has been printed.
  [[nodiscard]] bool is_out_of_reach() const { return is_out_of_reach_; }

 private:
  [[nodiscard]] std::vector<ProcessInfo> find(const LauncherProcesses& own) const;

  const pid_t program_;
  const std::vector<ProcessInfo> inherited_;
  std::map<pid_t, int> signaled_;  // the last signal that has asked each process to end
  bool has_warned_ = false;
  bool is_out_of_reach_ = false;
};

}  // namespace dqlite::launcher
