// Shares the controlling terminal between the program's process group and the caller's, to which the supervisor belongs.
//
// The program gets the terminal at once if nothing else is likely to use it. In a pipeline, or in the background of a
// script, each group gets it when it tries to use it. Ctrl-C reaches only the group that has the terminal, so a relay
// process in the program's group repeats such signals to the caller's group. Otherwise a calling script would continue.
//
// Used by the program's parent, with all signals blocked. Without a terminal, no call has an effect.
#pragma once

#include <sys/types.h>

#include "extension/programs/common/descriptor.h"
#include "extension/programs/run/supervisor/rules.h"

namespace dqlite::launcher {

class Terminal {
 public:
  // Must be called while this process has its original standard streams.
  Terminal(pid_t program, bool is_child_of_shell);

  [[nodiscard]] int descriptor() const { return descriptor_.get(); }
  [[nodiscard]] bool is_relay(pid_t process) const { return relay_ > 0 && process == relay_; }
  [[nodiscard]] Foreground foreground() const;

  // Gives the program the terminal if the caller's group has it and does not need it.
  void offer_to_program() const;
  void give_to_program() const;
  // Takes the terminal if the program has it. Later offers have no effect.
  void return_to_caller();
  // Waits until the relay has repeated all signals and has exited.
  void end_relay() const;

 private:
  const pid_t program_;
  const Descriptor descriptor_;
  bool is_exclusive_ = false;
  pid_t relay_ = 0;
};

}  // namespace dqlite::launcher
