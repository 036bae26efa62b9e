// Runs a command only where the program of a lock runs, as a part of that run. Both functions exit like the command.
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "extension/programs/run/unit/unit_description.h"

namespace dqlite::launcher {

struct FollowerTask {
  std::string directory;  // of the node
  std::string lock;
  std::function<int()>
      execute;  // called in a forked child; returns an exit status if the command cannot be run
  std::optional<UnitDescription> unit{};
};

// `--if-active`: exits with 0 if no run is active. The command ends with the run, and so does whatever it has started.
// For a reload, a second process stays as the parent of the daemons that the command has left (service_tree.h).
[[noreturn]] void run_if_active(const FollowerTask& task);
// `--while-active`: starts the command in each run, and sends it SIGTERM at the end of the run. Before a run, it exits for a
// restart if the unit's inputs have changed.
[[noreturn]] void run_while_active(const FollowerTask& task);

}  // namespace dqlite::launcher
