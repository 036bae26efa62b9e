#include "raft/recovery/damaged_log.h"

#include <algorithm>

#include "raft/log/node_files.h"

namespace dqlite::raft {

namespace {

Result<std::unique_ptr<Log>> open_log(Disk& disk, const NodeOptions& options, const Identity& identity,
                                      OnDamage on_damage, Term raise_term_to = 0) {
  LogOptions with = log_options(options, identity);
  with.on_damage = on_damage;
  with.raise_term_to = raise_term_to;
  return Log::open(disk, options.directory, with);
}

// Result for a member that has forgotten its votes: it must not take part any more.
OpenedLog without_votes(const std::string& reason) {
  OpenedLog opened;
  opened.failed = {Code::kPoisoned,
                   reason +
                       ". Until then, this node does not participate in the cluster, and plain reads return "
                       "the current contents of its databases. If there is no other member left to join, " +
                       kForceNewCluster};
  return opened;
}

// Result for a log that is not repaired. Nothing on the disk is changed, so restoring the file brings the
// node back.
OpenedLog as_far_as_readable(std::unique_ptr<Log> log, const std::string& why,
                             const std::string& what_to_do) {
  OpenedLog opened;
  opened.failed = {
      Code::kPoisoned,
      formatted(
          "{}. {}. Nothing was changed on disk, and plain reads return the data up to the corrupt entry. {}",
          log->damage(), why, what_to_do)};
  opened.vote_suspended_below = log->highest_term() + 1;
  opened.lost = log->damage();
  opened.log = std::move(log);
  return opened;
}

// Does steps 1 to 3.
Result<OpenedLog> move_aside(Disk& disk, const NodeOptions& options, const Identity& identity,
                             std::unique_ptr<Log> readable, const std::optional<RepairMarker>& before) {
  RepairMarker marker{readable->highest_term() + 1, readable->damage()};
  // `before` is set if the log is damaged again during a repair: all that was acknowledged lies below both
  // terms.
  if (before)
    marker.vote_suspended_below = std::max(marker.vote_suspended_below, before->vote_suspended_below);
  // The log may have been shortened since the first damage.
  if (!before || before->former_end == readable->former_end()) marker.former_end = readable->former_end();
  readable.reset();
  DQLITE_TRY(write_repair_marker(disk, options.directory, marker));
  DQLITE_TRY_VALUE(std::unique_ptr<Log> log,
                   open_log(disk, options, identity, OnDamage::kMoveAside, marker.vote_suspended_below));
  OpenedLog opened;
  opened.log = std::move(log);
  opened.vote_suspended_below = marker.vote_suspended_below;
  opened.damage = being_repaired(marker);
  opened.lost = marker.damage;
  opened.former_end = marker.former_end;
  return opened;
}

// Called when `recover_log` has found damage.
Result<OpenedLog> open_damaged(Disk& disk, const NodeOptions& options, const Identity& identity,
                               bool knows_peers, const std::string& reason,
                               const std::optional<RepairMarker>& marker) {
  Result<std::unique_ptr<Log>> readable = open_log(disk, options, identity, OnDamage::kKeepReadable);
  if (!readable) {
    return readable.status().code() == Code::kCorrupt ? Result<OpenedLog>(without_votes(reason))
                                                      : Result<OpenedLog>(readable.status());
  }
  if (is_only_voter((*readable)->recovered(), identity.node_id) && !knows_peers) {
    OpenedLog opened = as_far_as_readable(
        std::move(*readable), "No other member exists to repair it",
        std::string("Restore the file from a copy of the same Raft log and restart the node; otherwise, ") +
            kForceNewCluster +
            ". You can first save the readable data with .backup or VACUUM INTO, on a connection with read=local");
    opened.is_alone = true;
    return opened;
  }
  Result<OpenedLog> opened = move_aside(disk, options, identity, std::move(*readable), marker);
  if (opened || opened.status().code() != Code::kFull) return opened;
  const std::string full = opened.status().message();
  readable = open_log(disk, options, identity, OnDamage::kKeepReadable);
  DQLITE_TRY(readable);
  return as_far_as_readable(
      std::move(*readable), "There is not enough disk space to repair it (" + full + ")",
      "Free disk space and restart the node; the Raft log is then repaired from the other members");
}

}  // namespace

std::string being_repaired(const RepairMarker& marker) {
  const std::string kept =
      marker.is_restored ? "" : ". The corrupt files are kept next to the Raft log, with the prefix damaged-";
  return marker.damage + kept +
         ". This member does not vote or start elections until a leader elected by the other "
         "members has sent it the missing entries, which happens automatically. If the other "
         "members cannot elect a leader because most of them are down or corrupt too, bring "
         "them back";
}

bool is_only_voter(const Recovered& recovered, NodeId self) {
  const Configuration& newest = newest_configuration(recovered);
  return newest.is_voter(self) && newest.voter_count() == 1;
}

const Configuration& newest_configuration(const Recovered& recovered) {
  return recovered.configurations.empty() ? recovered.start.configuration
                                          : recovered.configurations.back().second;
}

LogOptions log_options(const NodeOptions& options, const Identity& identity) {
  LogOptions result;
  result.segment_bytes = options.segment_bytes;
  result.spare_segments = options.spare_segments;
  result.salt_seed = options.salt_seed;
  result.leaves_free = options.log_leaves_free;
  result.cluster_id_high = identity.cluster_id.high;
  result.cluster_id_low = identity.cluster_id.low;
  result.former_clusters = identity.former_clusters;
  return result;
}

Result<OpenedLog> open_log_of_member(Disk& disk, const NodeOptions& options, const Identity& identity,
                                     bool knows_peers) {
  bool has_state = false;
  for (const int slot : {0, 1}) {
    DQLITE_TRY_VALUE(bool exists,
                     disk.exists(options.directory + "/" + node_files::kState.name_of_copy(slot)));
    has_state = has_state || exists;
  }
  if (!has_state) {
    return without_votes(
        formatted("{} belongs to member {} of a cluster, but its Raft log is missing, including the record "
                  "of its votes; {}",
                  options.directory, identity.node_id, kJoinAnew));
  }
  DQLITE_TRY_VALUE(std::optional<RepairMarker> marker, read_repair_marker(disk, options.directory));
  Result<std::unique_ptr<Log>> log = open_log(disk, options, identity, OnDamage::kRefuse);
  if (log.status().code() == Code::kCorrupt) {
    return open_damaged(disk, options, identity, knows_peers, log.status().message(), marker);
  }
  DQLITE_TRY(log);
  if (marker && marker->is_restored && (*log)->hard_state().term < marker->vote_suspended_below) {
    // The process ended between steps 1 and 2. Opening the log shows no damage that would begin the repair
    // again, so step 2 is done here.
    log->reset();
    log = open_log(disk, options, identity, OnDamage::kMoveAside, marker->vote_suspended_below);
    DQLITE_TRY(log);
  }
  OpenedLog opened;
  if (marker && (*log)->hard_state().term >= marker->vote_suspended_below) {
    opened.vote_suspended_below = marker->vote_suspended_below;
    opened.damage = being_repaired(*marker);
    opened.was_restored = marker->is_restored;
    opened.lost = marker->damage;
    opened.former_end = marker->former_end;
  } else if (marker) {
    // The process ended between steps 1 and 2, and all of the log is readable again: nothing was lost.
    DQLITE_TRY(remove_repair_marker(disk, options.directory));
  }
  opened.log = std::move(*log);
  return opened;
}

Result<OpenedLog> open_outdated_log(Disk& disk, const NodeOptions& options, const Identity& identity,
                                    const RepairMarker& marker) {
  DQLITE_TRY(write_repair_marker(disk, options.directory, marker));
  DQLITE_TRY(open_log(disk, options, identity, OnDamage::kMoveAside, marker.vote_suspended_below));
  return open_log_of_member(disk, options, identity, true);
}

}  // namespace dqlite::raft
