#include "raft/recovery/marker_files.h"

#include "codec/base/log/check_evidence.h"
#include "raft/log/node_files.h"

namespace dqlite::raft {
namespace {

// The sequence numbers of `repairing`.
constexpr uint64_t kDamaged = 1;
constexpr uint64_t kRestored = 2;

struct InstallBody {
  EntryId last;
  Index configuration_index = 0;
  Bytes configuration;
  static void fields(auto& m, auto& each) {
    each(m.last, m.configuration_index, m.configuration);
    each.require(!is_file_damage(decode_configuration(m.configuration).status()));
  }
};

struct HeardBody {
  ClusterId cluster;
  HeardCommit heard;
  static void fields(auto& m, auto& each) { each(m.cluster, m.heard.entry, m.heard.in); }
};

struct DepartedBody {
  ClusterId cluster;
  std::vector<NodeId> members;
  static void fields(auto& m, auto& each) { each(m.cluster, m.members); }
};

struct FormerEndBody {
  Term vote_suspended_below = 0;
  EntryId entry;
  static void fields(auto& m, auto& each) { each(m.vote_suspended_below, m.entry); }
};

template <typename Element>
Result<std::vector<Element>> read_list_file(Disk& disk, const std::string& directory, const NodeFile& file) {
  DQLITE_TRY_VALUE(const auto list, read_node_file<std::vector<Element>>(disk, directory, file));
  return list.value_or(std::vector<Element>());
}

}  // namespace

void fields(Is<RepairMarker> auto& m, auto& each) {
  each(m.vote_suspended_below, m.damage);
  each.require(m.vote_suspended_below != 0);
}

Status write_install_marker(Disk& disk, const std::string& directory, const LogStart& start) {
  const InstallBody body{start.last, start.configuration_index, encode(start.configuration)};
  return write_node_file(disk, directory, node_files::kInstalling, write_fields(body));
}

Result<std::optional<LogStart>> read_install_marker(Disk& disk, const std::string& directory) {
  DQLITE_TRY_VALUE(const auto body, read_node_file<InstallBody>(disk, directory, node_files::kInstalling));
  if (!body) return std::optional<LogStart>();

  Result<Configuration> configuration = decode_configuration(body->configuration);
  if (!configuration) return configuration.status().in(directory + "/" + node_files::kInstalling.name);
  return std::optional(LogStart{body->last, std::move(*configuration), body->configuration_index});
}

Status remove_install_marker(Disk& disk, const std::string& directory) {
  return remove_node_file(disk, directory, node_files::kInstalling);
}

Status finish_install(Disk& disk, const std::string& directory, Log& log, const LogStart& start) {
  // The node may have acknowledged the entries that follow the snapshot.
  const EntryId snapshot = start.last;
  const bool continues_snapshot =
      log.last_index() > snapshot.index && log.term_at(snapshot.index) == snapshot.term;
  DQLITE_TRY(DQLITE_CHECK_EVIDENCE(snapshot.index >= log.start().last.index && !continues_snapshot));

  Status reset = log.reset(start);
  return reset ? remove_install_marker(disk, directory) : reset;
}

Status write_repair_marker(Disk& disk, const std::string& directory, const RepairMarker& marker) {
  if (!marker.is_restored) {
    const FormerEndBody body{marker.vote_suspended_below, marker.former_end};
    DQLITE_TRY(write_node_file(disk, directory, node_files::kFormerEnd, write_fields(body)));
  }

  const uint64_t sequence = marker.is_restored ? kRestored : kDamaged;
  return write_node_file(disk, directory, node_files::kRepairing, write_fields(marker), sequence);
}

Result<std::optional<RepairMarker>> read_repair_marker(Disk& disk, const std::string& directory) {
  const NodeFile& file = node_files::kRepairing;
  DQLITE_TRY_VALUE(const std::vector<CheckedContent> copies,
                   read_node_file_copies(disk, directory, file, has_fields_of<RepairMarker>(file)));

  std::optional<RepairMarker> newest;
  for (const CheckedContent& copy : copies) {
    RepairMarker marker;
    read_fields(copy.body, marker);
    marker.is_restored = copy.sequence == kRestored;
    if (!newest || marker.vote_suspended_below > newest->vote_suspended_below) newest = std::move(marker);
  }
  if (!newest || newest->is_restored) return newest;

  DQLITE_TRY_VALUE(const auto end, read_node_file<FormerEndBody>(disk, directory, node_files::kFormerEnd));
  if (end && end->vote_suspended_below == newest->vote_suspended_below) newest->former_end = end->entry;
  return newest;
}

Status remove_repair_marker(Disk& disk, const std::string& directory) {
  DQLITE_TRY(remove_node_file(disk, directory, node_files::kFormerEnd));
  return remove_node_file(disk, directory, node_files::kRepairing);
}

Status write_peer_records(Disk& disk, const std::string& directory, const ClusterId& cluster,
                          const HeardCommit& heard) {
  return write_node_file(disk, directory, node_files::kHeard, write_fields(HeardBody{cluster, heard}));
}

Result<HeardCommit> read_peer_records(Disk& disk, const std::string& directory, const ClusterId& cluster) {
  DQLITE_TRY_VALUE(const auto body, read_node_file<HeardBody>(disk, directory, node_files::kHeard));
  if (!body || body->cluster != cluster) return HeardCommit();
  return body->heard;
}

Status write_departures(Disk& disk, const std::string& directory, const ClusterId& cluster,
                        const std::vector<NodeId>& members) {
  if (members.empty()) return remove_node_file(disk, directory, node_files::kDeparted);
  return write_node_file(disk, directory, node_files::kDeparted,
                         write_fields(DepartedBody{cluster, members}));
}

Result<std::vector<NodeId>> read_departures(Disk& disk, const std::string& directory,
                                            const ClusterId& cluster) {
  DQLITE_TRY_VALUE(const auto body, read_node_file<DepartedBody>(disk, directory, node_files::kDeparted));
  if (!body || body->cluster != cluster) return std::vector<NodeId>();
  return body->members;
}

Status write_announced_levels(Disk& disk, const std::string& directory,
                              const std::vector<AnnouncedLevel>& levels) {
  return write_node_file(disk, directory, node_files::kLevels, write_fields(levels));
}

Result<std::vector<AnnouncedLevel>> read_announced_levels(Disk& disk, const std::string& directory) {
  return read_list_file<AnnouncedLevel>(disk, directory, node_files::kLevels);
}

Status write_replica_records(Disk& disk, const std::string& directory,
                             const std::vector<ReplicaRecord>& records) {
  return write_node_file(disk, directory, node_files::kReplicas, write_fields(records));
}

Result<std::vector<ReplicaRecord>> read_replica_records(Disk& disk, const std::string& directory) {
  return read_list_file<ReplicaRecord>(disk, directory, node_files::kReplicas);
}

}  // namespace dqlite::raft
