#include "extension/programs/ctl/setup/inotify_limits.h"

#include <algorithm>
#include <cstdlib>
#include <fstream>

#include "codec/base/io/small_file.h"
#include "codec/base/text/lists.h"

namespace dqlite::ctl {
namespace {

struct InotifyLimit {
  std::string_view name;
  uint64_t wanted = 0;

  [[nodiscard]] std::string path_in(const std::string& directory) const {
    return directory + "/" + std::string(name);
  }
  [[nodiscard]] std::string setting(uint64_t value) const {
    return "fs.inotify." + std::string(name) + "=" + std::to_string(value);
  }
  // Returns 0 if the value cannot be read.
  [[nodiscard]] uint64_t value_in(const std::string& directory) const {
    return std::strtoull(base::read_text_file(path_in(directory)).value_or("").c_str(), nullptr, 10);
  }
};

// Linux's default for the watches grows with the memory, up to this value. So a smaller one could lower the limit of a later boot.
// Only the watches that are in use take memory.
constexpr InotifyLimit kInotifyLimits[] = {{"max_user_watches", 1048576}, {"max_user_instances", 1024}};

}  // namespace

std::string inotify_limits_text(const Setup& setup, const std::string& directory) {
  std::string text = file_heading(setup) +
                     "# --files watches each directory. Files with later names override these limits.\n";
  for (const InotifyLimit& limit : kInotifyLimits)
    text += limit.setting(std::max(limit.wanted, limit.value_in(directory))) + "\n";
  return text;
}

std::string raise_inotify_limits(const std::string& directory) {
  std::string missing;
  for (const InotifyLimit& limit : kInotifyLimits) {
    if (limit.value_in(directory) >= limit.wanted) continue;

    std::ofstream(limit.path_in(directory)) << limit.wanted << "\n";
    if (limit.value_in(directory) < limit.wanted)
      base::append_item(missing, limit.setting(limit.wanted), " ");
  }

  if (missing.empty()) return "";
  return "the limits of inotify were not raised, because " + directory +
         " cannot be written; if this is a container, and 'status' warns about them, run on its host: sysctl " +
         missing;
}

}  // namespace dqlite::ctl
