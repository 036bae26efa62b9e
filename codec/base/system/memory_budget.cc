#include "codec/base/system/memory_budget.h"

#include <fcntl.h>

#include <array>
#include <charconv>
#include <string_view>

#include "codec/base/io/descriptor_table.h"
#include "codec/base/io/posix_io.h"

namespace dqlite::base {
namespace {

// Returns the beginning of a file, or an empty string if it cannot be read.
std::string read_text(const std::string& path) {
  const int descriptor = open_descriptor([&] { return ::open(path.c_str(), O_RDONLY | O_CLOEXEC); });
  if (descriptor < 0) return "";

  std::array<uint8_t, 4096> buffer{};
  const size_t size = read_at(descriptor, 0, buffer).bytes;
  close_descriptor(descriptor);
  return {buffer.begin(), buffer.begin() + size};
}

// Returns the number after `key` at the start of a line. Returns UINT64_MAX if there is none, as in "max".
uint64_t read_number(const std::string& path, const std::string& key) {
  const std::string lines = "\n" + read_text(path);
  const size_t line = lines.find("\n" + key);
  if (line == std::string::npos) return UINT64_MAX;

  const size_t digits = std::min(lines.find_first_not_of(' ', line + 1 + key.size()), lines.size());
  uint64_t number = UINT64_MAX;
  std::from_chars(lines.data() + digits, lines.data() + lines.size(), number);
  return number;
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
  const std::string lines = "\n" + read_text(root + "/proc/self/cgroup");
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
  const std::string lines = "\n" + read_text(root + "/proc/self/cgroup");
  const std::string mount = root + "/sys/fs/cgroup";
  if (const std::string_view v1_group = group_after(lines, ":pids:"); !v1_group.empty())
    return lowest_limit(mount + "/pids", v1_group, "/pids.max");

  return lowest_limit(mount, group_after(lines, "\n0::"), "/pids.max");
}

}  // namespace dqlite::base
