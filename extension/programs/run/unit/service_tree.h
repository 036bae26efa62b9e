// Finds the processes of one run of a service in /proc. Without /proc, none are found. One thread.
//
// They descend from the calling process, except for a daemon that ExecReload= has started. systemd runs that command, so its processes
// descend from a *keeper*, which stays until they have exited (run_follower.h). A keeper's name has the ID of its unit's launcher.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <vector>

namespace dqlite::launcher {

enum class ReloadRole : uint8_t {
  kCommand,  // systemd waits for this process
  kKeeper,
};

// Gives this process the name by which the other two functions find it.
void take_reload_role(ReloadRole role, pid_t launcher);
// True while systemd runs an ExecReload= of the launcher's unit.
bool is_reloading(pid_t launcher);
// Returns parents before their children, and no zombies.
std::vector<pid_t> service_processes(pid_t launcher);

}  // namespace dqlite::launcher
