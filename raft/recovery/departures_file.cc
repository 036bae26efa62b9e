#include "raft/recovery/departures_file.h"

#include "raft/log/checked_file.h"

namespace dqlite::raft {

namespace {

constexpr uint32_t kDepartedMagic = 0x70445144;  // "DQDp"
constexpr char kDepartedName[] = "departed";

}  // namespace

Status write_departures(Disk& disk, const std::string& directory, const ClusterId& cluster,
                        const std::vector<NodeId>& members) {
  if (members.empty()) return remove_mirrored(disk, directory, kDepartedName);
  return replace_mirrored(disk, directory, kDepartedName,
                          encode_checked(kDepartedMagic, 1, write_fields(cluster, members)));
}

std::vector<NodeId> read_departures(Disk& disk, const std::string& directory, const ClusterId& cluster) {
  const Result<std::vector<CheckedContent>> contents =
      read_mirrored(disk, kDepartedMagic, directory + "/" + kDepartedName);
  ClusterId of;
  std::vector<NodeId> members;
  if (!contents || contents->empty() || !read_fields(contents->front().body, of, members) || of != cluster)
    return {};
  return members;
}

}  // namespace dqlite::raft
