#include "raft/recovery/announced_levels.h"

#include "raft/log/checked_file.h"

namespace dqlite::raft {

namespace {

constexpr uint32_t kLevelsMagic = 0x46514C44;  // "DLQF"
constexpr char kLevelsName[] = "levels";

}  // namespace

Status write_announced_levels(Disk& disk, const std::string& directory,
                              const std::vector<AnnouncedLevel>& levels) {
  return base::replace_file(disk, directory, kLevelsName,
                            encode_checked(kLevelsMagic, 1, write_fields(levels)));
}

std::vector<AnnouncedLevel> read_announced_levels(Disk& disk, const std::string& directory) {
  const Result<std::optional<CheckedContent>> content =
      read_checked_if_exists(disk, kLevelsMagic, directory + "/" + kLevelsName);
  std::vector<AnnouncedLevel> levels;
  if (!content || !*content || !read_fields((*content)->body, levels)) return {};
  return levels;
}

}  // namespace dqlite::raft
