#include "extension/programs/run/unit/service_tree.h"

#include <sys/prctl.h>

#include <algorithm>
#include <string>

#include "codec/base/io/small_file.h"
#include "extension/programs/common/process_status.h"

namespace dqlite::launcher {
namespace {

// A process name has at most 15 characters, of which an ID takes seven.
std::string reload_name(ReloadRole role, pid_t launcher) {
  return (role == ReloadRole::kCommand ? "reload-" : "keeper-") + std::to_string(launcher);
}

std::vector<ProcessStatus> running_processes() {
  std::vector<ProcessStatus> processes;
  for (const std::string& pid : visible_pids()) {
    std::optional<ProcessStatus> process = read_process_status(pid);
    if (process && !process->has_exited) processes.push_back(std::move(*process));
  }
  return processes;
}

// Any process can take a name, but only systemd puts one into the unit's control group.
bool has_reload_role(const ProcessStatus& process, ReloadRole role, pid_t launcher) {
  return process.name == reload_name(role, launcher) &&
         base::read_text_file("/proc/" + std::to_string(process.pids[0]) + "/cgroup") ==
             base::read_text_file("/proc/self/cgroup");
}

}  // namespace

void take_reload_role(ReloadRole role, pid_t launcher) {
  ::prctl(PR_SET_NAME, reload_name(role, launcher).c_str());
}

bool is_reloading(pid_t launcher) {
  return std::ranges::any_of(running_processes(), [launcher](const ProcessStatus& process) {
    return has_reload_role(process, ReloadRole::kCommand, launcher);
  });
}

std::vector<pid_t> service_processes(pid_t launcher) {
  const std::optional<ProcessStatus> self = read_process_status("self");
  if (!self) return {};

  // /proc may belong to an outer namespace, whose IDs come first.
  const size_t depth = self->pids.size() - 1;
  const std::vector<ProcessStatus> processes = running_processes();
  std::vector<pid_t> parents{self->pids[0]};
  for (const ProcessStatus& process : processes) {
    if (has_reload_role(process, ReloadRole::kKeeper, launcher)) parents.push_back(process.pids[0]);
  }

  std::vector<pid_t> found;
  for (size_t index = 0; index < parents.size(); index++) {
    for (const ProcessStatus& process : processes) {
      if (process.parent != parents[index] || process.pids.size() <= depth) continue;
      if (std::ranges::contains(parents, process.pids[0])) continue;

      parents.push_back(process.pids[0]);
      found.push_back(process.pids[depth]);
    }
  }
  return found;
}

}  // namespace dqlite::launcher
