// The program as the supervisor's loop sees it: a ChildProgram or a ServiceProgram.
#pragma once

#include <sys/signalfd.h>
#include <sys/types.h>

namespace dqlite::launcher {

struct WatchedProgram {
  pid_t pid = 0;
  bool owns_group = false;  // false if its process group may contain other commands of a pipeline
  bool dies_with_supervisor = false;
};

class Program {
 public:
  // When has_ended() must be called again, even if no signal arrives. -1 stands for none.
  struct Wait {
    int descriptor = -1;
    int timeout_ms = -1;
    int second_descriptor = -1;
  };

  virtual ~Program() = default;

  virtual void handle_signal(const signalfd_siginfo&) {}
  // Called with each result of waitpid() that is not about the node.
  virtual void handle_child(pid_t, int) {}
  // Ends the program so that its service manager sees a failure.
  virtual void end_as_failed() = 0;
  // True if the program and its remaining processes have ended, or cannot be ended. `node` is the node process.
  virtual bool has_ended(pid_t node) = 0;
  [[nodiscard]] virtual Wait next_wait() const = 0;
};

}  // namespace dqlite::launcher
