// Reads processes from /proc. All IDs are those of the caller's PID namespace, even if /proc belongs to an outer one.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

namespace dqlite::launcher {

struct ProcessInfo {
  pid_t pid = 0;
  pid_t group = 0;
  std::string command{};  // the file name in argv[0]; set only by own_lineage() and group_members()
  uint64_t ignored_signals = 0;
  uint64_t caught_signals = 0;
  uid_t real_user = 0;
  bool has_exited = false;
  // Only group_members() sets these two.
  pid_t parent = 0;         // 0 for the leader
  bool reads_null = false;  // true if standard input is /dev/null, opened only for reading

  [[nodiscard]] bool ignores(int signal) const { return ((ignored_signals >> (signal - 1)) & 1) != 0; }
  [[nodiscard]] bool catches(int signal) const { return ((caught_signals >> (signal - 1)) & 1) != 0; }
};

// Returns this process, its parent and so on, as far as they are visible.
std::vector<ProcessInfo> own_lineage();
// Returns the children of this process, including zombies. Unset without /proc.
std::optional<std::vector<ProcessInfo>> own_children();
// Returns a child of this process, and then its descendants in the group that it leads. Empty without /proc.
std::vector<ProcessInfo> group_members(pid_t child);
// Returns the visible processes that kill() addresses with `target`, including zombies.
std::vector<ProcessInfo> processes_addressed_by(pid_t target);
// True if the group has a process that is not a zombie. False without /proc.
bool is_group_running(pid_t group);

}  // namespace dqlite::launcher
