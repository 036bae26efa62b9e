#include "codec/base/system/memory_budget.h"

#include <string_view>

#include "codec/base/io/small_file.h"
#include "codec/base/system/proc_files.h"

namespace dqlite::base {
namespace {

// Returns the number after `key` at the start of a line. Returns UINT64_MAX if there is none, as in "max".
uint64_t read_number(const std::string& path, const std::string& key) {
  return number_after(read_text_file(path).value_or(""), key).value_or(UINT64_MAX);
}

// Returns the lowest such number in `file` of a group and its ancestors. Groups that are missing are skipped, because a
// container may have its own group at `mount`, and still be told the group's full path.
uint64_t lowest_limit(const std::string& mount, std::string_view group, const std::string& file,
                      const std::string& key = "") {
  uint64_t lowest = UINT64_MAX;
  for (;;) {
    const uint64_t limit = read_number(std::string(mount).append(group).append(file), key);
    lowest = std::min(lowest, limit);

    const size_t slash = group.rfind('/');
    if (slash == std::string_view::npos) return lowest;
    group = group.substr(0, slash);
  }
}

// Returns the rest of the line of /proc/self/cgroup that contains `key`, or an empty string.
std::string_view group_after(std::string_view lines, std::string_view key) {
  const size_t at = lines.find(key);
  if (at == std::string_view::npos) return {};

  const std::string_view rest = lines.substr(at + key.size());
  return rest.substr(0, rest.find('\n'));
}

uint64_t cgroup_limit(const std::string& root) {
  const std::string lines = "\n" + read_text_file(root + "/proc/self/cgroup").value_or("");
  const std::string mount = root + "/sys/fs/cgroup";
  if (const std::string_view v1_group = group_after(lines, ":memory:"); !v1_group.empty()) {
    // Only memory.stat has the limits of the ancestors that a container cannot see.
    return std::min(lowest_limit(mount + "/memory", v1_group, "/memory.limit_in_bytes"),
                    lowest_limit(mount + "/memory", v1_group, "/memory.stat", "hierarchical_memory_limit "));
  }

  const std::string_view v2_group = group_after(lines, "\n0::");
  return std::min(lowest_limit(mount, v2_group, "/memory.max"),
                  lowest_limit(mount, v2_group, "/memory.high"));
}

uint64_t machine_memory(const std::string& root) {
  const uint64_t kibibytes = read_number(root + "/proc/meminfo", "MemTotal:");
  if (kibibytes == 0 || kibibytes > UINT64_MAX / 1024) return UINT64_MAX;
  return kibibytes * 1024;
}

}  // namespace

uint64_t read_memory_limit(const std::string& root) {
  return std::min(machine_memory(root), cgroup_limit(root));
}

uint64_t read_task_limit(const std::string& root) {
  const std::string lines = "\n" + read_text_file(root + "/proc/self/cgroup").value_or("");
  const std::string mount = root + "/sys/fs/cgroup";
  if (const std::string_view v1_group = group_after(lines, ":pids:"); !v1_group.empty())
    return lowest_limit(mount + "/pids", v1_group, "/pids.max");

  return lowest_limit(mount, group_after(lines, "\n0::"), "/pids.max");
}

}  // namespace dqlite::base
