#include "codec/base/memory_budget.h"

#include <fcntl.h>
#include <unistd.h>

#include <array>
#include <charconv>
#include <string_view>

#include "codec/base/posix_io.h"

namespace dqlite::base {
namespace {

// Returns the beginning of a file, or an empty string if it cannot be read.
std::string read_text(const std::string& path) {
  const int descriptor = ::open(path.c_str(), O_RDONLY | O_CLOEXEC);
  if (descriptor < 0) return "";

  std::array<uint8_t, 4096> buffer{};
  const size_t size = read_at(descriptor, 0, buffer).bytes;
  ::close(descriptor);
  return {buffer.begin(), buffer.begin() + size};
}

// Returns the lowest number in `file` of a group and its ancestors. Groups that are missing are skipped, because a
// container may have its own group at `mount`, and still be told the group's full path.
uint64_t lowest_limit(const std::string& mount, std::string_view group, const std::string& file) {
  uint64_t lowest = UINT64_MAX;
  for (;;) {
    const std::string text = read_text(std::string(mount).append(group).append(file));
    uint64_t limit = UINT64_MAX;  // stays if the text is "max"
    std::from_chars(text.data(), text.data() + text.size(), limit);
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

}  // namespace

uint64_t read_memory_limit(const std::string& root) {
  const std::string lines = "\n" + read_text(root + "/proc/self/cgroup");
  const std::string mount = root + "/sys/fs/cgroup";
  if (const std::string_view v1_group = group_after(lines, ":memory:"); !v1_group.empty())
    return lowest_limit(mount + "/memory", v1_group, "/memory.limit_in_bytes");

  const std::string_view v2_group = group_after(lines, "\n0::");
  return std::min(lowest_limit(mount, v2_group, "/memory.max"),
                  lowest_limit(mount, v2_group, "/memory.high"));
}

}  // namespace dqlite::base
