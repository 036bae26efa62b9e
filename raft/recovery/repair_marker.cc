#include "raft/recovery/repair_marker.h"

#include "raft/log/checked_file.h"

namespace dqlite::raft {

namespace {

constexpr uint32_t kRepairMagic = 0x70525144;  // "DQRp"
constexpr char kRepairName[] = "repairing";
constexpr uint64_t kDamaged = 1;
constexpr uint64_t kRestored = 2;

}  // namespace

Status write_repair_marker(Disk& disk, const std::string& directory, const RepairMarker& marker) {
  const Bytes body = write_fields(marker.vote_suspended_below, marker.damage);
  return replace_mirrored(disk, directory, kRepairName,
                          encode_checked(kRepairMagic, marker.is_restored ? kRestored : kDamaged, body));
}

Result<std::optional<RepairMarker>> read_repair_marker(Disk& disk, const std::string& directory) {
  const std::string path = directory + "/" + kRepairName;
  const Result<std::vector<CheckedContent>> contents = read_mirrored(disk, kRepairMagic, path);
  if (is_file_damage(contents.status()))
    return Status(contents.status().code(), contents.status().message() + "; " + kJoinAnew);
  DQLITE_TRY(contents);
  std::optional<RepairMarker> newest;
  for (const CheckedContent& content : *contents) {
    RepairMarker marker;
    marker.is_restored = content.sequence == kRestored;
    if (!read_fields(content.body, marker.vote_suspended_below, marker.damage) ||
        marker.vote_suspended_below == 0)
      return Status(Code::kCorrupt, path + ": malformed Raft log repair marker; " + kJoinAnew);
    if (!newest || marker.vote_suspended_below > newest->vote_suspended_below) newest = std::move(marker);
  }
  return newest;
}

Status remove_repair_marker(Disk& disk, const std::string& directory) {
  return remove_mirrored(disk, directory, kRepairName);
}

}  // namespace dqlite::raft
