// The feature levels that other members have announced (raft/membership/feature_levels.h): the file `<node
// directory>/levels`. Older versions ignore it.
//
// Body of the checked file (raft/log/checked_file.h): u32 count, then for each member u64 id, u64 instance, u64 boot
// counter, u32 level. A file that cannot be read counts as empty. Blocking: the reader thread, or the thread that
// opens the node.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "raft/core/types.h"
#include "raft/log/disk.h"

namespace dqlite::raft {

struct AnnouncedLevel {
  NodeId id = 0;
  uint64_t instance = 0;
  uint64_t boot_counter = 0;  // of the start that announced it
  uint32_t level = 0;
  bool operator==(const AnnouncedLevel&) const = default;
  static void fields(auto& m, auto& each) { each(m.id, m.instance, m.boot_counter, m.level); }
};

Status write_announced_levels(Disk& disk, const std::string& directory,
                              const std::vector<AnnouncedLevel>& levels);
std::vector<AnnouncedLevel> read_announced_levels(Disk& disk, const std::string& directory);

}  // namespace dqlite::raft
