// Ends the processes that the program has left running, such as the server of an entry-point script without `exec`.
//
// They are children of the supervisor, which is a subreaper. Each gets one signal, and ends its own workers. Without
// /proc, the program's process group takes their place.
#pragma once

#include <set>
#include <vector>

#include "codec/base/clock.h"
#include "extension/launcher/supervisor/rules.h"

namespace dqlite::launcher {

class Leftovers {
 public:
  // `inherited`: the children that dqlite-run had before the program, such as a logger or a proxy. They are left alone.
  Leftovers(pid_t program, std::vector<ProcessInfo> inherited);

  // Names the relay process of --forward, which may be younger than the program, and is left alone too.
  void set_relay(pid_t relay) { relay_ = relay; }
  // Sends the signals that are due. Returns true if nothing is left to wait for. `node` is the node process.
  bool advance(const ProgramEnd& end, Clock::duration since_exit, pid_t node);
  void kill_all(pid_t node) const;

 private:
  [[nodiscard]] std::vector<ProcessInfo> find(pid_t node) const;

  const pid_t program_;
  const std::vector<ProcessInfo> inherited_;
  pid_t relay_ = 0;
  std::set<pid_t> signaled_;
  bool has_warned_ = false;
};

}  // namespace dqlite::launcher
