#include "vfs/replica/staging_area.h"

#include <charconv>
#include <string_view>

namespace dqlite::vfs {
namespace {

constexpr std::string_view kStagedPrefix = "incoming-";

}  // namespace

std::string StagingArea::path_of(uint64_t database) const {
  return node_directory_ + "/" + std::string(kStagedPrefix) + std::to_string(database);
}

void StagingArea::remove(uint64_t database) {
  (void)files_.remove(path_of(database));
}

std::vector<uint64_t> StagingArea::list() {
  const Result<std::vector<std::string>> names = files_.list(node_directory_);
  if (!names.is_ok()) return {};

  std::vector<uint64_t> databases;
  for (const std::string& name : *names) {
    if (!name.starts_with(kStagedPrefix)) continue;

    uint64_t database = 0;
    std::from_chars(name.data() + kStagedPrefix.size(), name.data() + name.size(), database);
    if (database != 0) databases.push_back(database);
  }
  return databases;
}

}  // namespace dqlite::vfs
