#include "raft/recovery/marker_files.h"

#include "raft/log/checked_file.h"

namespace dqlite::raft {
namespace {

constexpr uint32_t kInstallMagic = 0x6e495144;  // "DQIn"
constexpr char kInstallName[] = "installing";

constexpr uint32_t kRepairMagic = 0x70525144;  // "DQRp"
constexpr char kRepairName[] = "repairing";
constexpr uint64_t kDamaged = 1;
constexpr uint64_t kRestored = 2;

constexpr uint32_t kHeardMagic = 0x48514C44;  // "DLQH"
constexpr char kHeardName[] = "heard";

constexpr uint32_t kDepartedMagic = 0x70445144;  // "DQDp"
constexpr char kDepartedName[] = "departed";

constexpr uint32_t kLevelsMagic = 0x46514C44;  // "DLQF"
constexpr char kLevelsName[] = "levels";

constexpr uint32_t kReplicasMagic = 0x6c525144;  // "DQRl"
constexpr char kReplicasName[] = "replicas";

}  // namespace

Status write_install_marker(Disk& disk, const std::string& directory, const LogStart& start) {
  const Bytes body = write_fields(start.last, start.configuration_index, encode(start.configuration));
  return base::replace_file(disk, directory, kInstallName, encode_checked(kInstallMagic, 1, body));
}

Result<std::optional<LogStart>> read_install_marker(Disk& disk, const std::string& directory) {
  const std::string path = directory + "/" + kInstallName;
  DQLITE_TRY_VALUE(const std::optional<CheckedContent> content,
                   read_checked_if_exists(disk, kInstallMagic, path));
  if (!content) return std::optional<LogStart>();
  LogStart start;
  Bytes encoded;
  const bool is_whole = read_fields(content->body, start.last, start.configuration_index, encoded);
  Result<Configuration> configuration = decode_configuration(encoded);
  if (!configuration) return configuration.status().in(path);
  if (!is_whole) return Status(Code::kCorrupt, path + ": malformed snapshot installation marker");
  start.configuration = std::move(*configuration);
  return std::optional<LogStart>(std::move(start));
}

Status remove_install_marker(Disk& disk, const std::string& directory) {
  return remove_file(disk, directory, kInstallName);
}

Status finish_install(Disk& disk, const std::string& directory, Log& log, const LogStart& start) {
  Status reset = log.reset(start);
  return reset ? remove_install_marker(disk, directory) : reset;
}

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

Status write_peer_records(Disk& disk, const std::string& directory, const ClusterId& cluster,
                          const HeardCommit& heard) {
  const Bytes body = write_fields(cluster, heard.entry, heard.in);
  return base::replace_file(disk, directory, kHeardName, encode_checked(kHeardMagic, 1, body));
}

HeardCommit read_peer_records(Disk& disk, const std::string& directory, const ClusterId& cluster) {
  const Result<std::optional<CheckedContent>> content =
      read_checked_if_exists(disk, kHeardMagic, directory + "/" + kHeardName);
  if (!content || !*content) return {};
  ClusterId of;
  HeardCommit heard;
  return read_fields((*content)->body, of, heard.entry, heard.in) && of == cluster ? heard : HeardCommit();
}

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

Status write_replica_records(Disk& disk, const std::string& directory,
                             const std::vector<ReplicaRecord>& records) {
  return base::replace_file(disk, directory, kReplicasName,
                            encode_checked(kReplicasMagic, 1, write_fields(records)));
}

std::vector<ReplicaRecord> read_replica_records(Disk& disk, const std::string& directory) {
  const Result<std::optional<CheckedContent>> content =
      read_checked_if_exists(disk, kReplicasMagic, directory + "/" + kReplicasName);
  std::vector<ReplicaRecord> records;
  if (!content || !*content || !read_fields((*content)->body, records)) return {};
  return records;
}

}  // namespace dqlite::raft
