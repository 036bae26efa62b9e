// Tells a signal to the supervisor's process group from a signal to the supervisor alone, which look the same to the receiver.
//
// The witness is an idle child in that group, with all signals blocked. Linux signals the newest member of a group first, so the
// signal is pending there before the supervisor reads it. Without a working witness, no signal counts as sent to the group.
//
// Used by the program's parent, with all signals blocked.
#pragma once

#include "extension/programs/run/supervisor/process_setup.h"

namespace dqlite::launcher {

class GroupWitness {
 public:
  GroupWitness() = default;
  ~GroupWitness() { stop(); }
  GroupWitness(const GroupWitness&) = delete;
  GroupWitness& operator=(const GroupWitness&) = delete;

  void start();
  // Waits until the process has exited.
  void stop();
  // Must be called for each child that the supervisor has reaped.
  void handle_exit(pid_t child);

  // True if the group has got `signal` since the previous call for it.
  [[nodiscard]] bool take(int signal) const;
  [[nodiscard]] int descriptor() const { return process_.socket; }

 private:
  Forked process_;
};

}  // namespace dqlite::launcher
