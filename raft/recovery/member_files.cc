#include "raft/recovery/member_files.h"

#include <algorithm>

#include "codec/base/io/node_names.h"
#include "raft/core/configuration.h"
#include "raft/log/log.h"
#include "raft/log/node_files.h"
#include "raft/log/segment.h"
#include "raft/recovery/damaged_log.h"
#include "raft/recovery/first_state.h"
#include "raft/recovery/force_new_cluster.h"
#include "raft/recovery/marker_files.h"

namespace dqlite::raft {
namespace {

// Completes the install of a snapshot that was cut off: if the state machine has the snapshot, the log must
// start after it. A log that has got there by itself stays as it is, since it continues with entries that this
// node may have acknowledged.
Status repair_interrupted_install(Disk& disk, const NodeOptions& options, Log& log, EntryId durable) {
  DQLITE_TRY_VALUE(const std::optional<LogStart> note, read_install_marker(disk, options.directory));
  // If the marker is damaged, `find_mixture` notices a state machine that is ahead of the log.
  if (!note) return remove_install_marker(disk, options.directory);
  const LogStart& start = *note;
  const bool log_lacks_it =
      log.start().last.index < start.last.index && log.term_at(start.last.index) != start.last.term;
  if (durable.index >= start.last.index && log_lacks_it) {
    return finish_install(disk, options.directory, log, start);
  }
  return remove_install_marker(disk, options.directory);
}

// Checks that the state machine can continue from the log: it must stand between the log's start and its end,
// on the same entries. A state machine that cannot tell where it stands continues from the log's start, and
// skips what it holds already [A5]. If the log is damaged, the state machine may stand beyond its end.
Status check_agreement(const Log& log, EntryId durable, bool is_damaged) {
  const EntryId start = log.start().last;
  const std::string position =
      formatted("the databases are at entry {} (term {})", durable.index, durable.term);
  if (durable.index != 0 && durable.index < start.index) {
    return {
        Code::kCorrupt,
        formatted("{}, but the Raft log begins after entry {}: a database was replaced by an older copy; {}",
                  position, start.index, kJoinAnew)};
  }
  if (is_damaged) return Status::ok();
  if (durable.index > log.last_index()) {
    return {Code::kCorrupt,
            formatted("{}, but the Raft log ends at entry {}: the Raft log was replaced by an older copy; {}",
                      position, log.last_index(), kJoinAnew)};
  }
  if (durable.index > 0 && log.term_at(durable.index) != durable.term) {
    return {Code::kCorrupt, position + ", but that entry of the Raft log has term " +
                                std::to_string(log.term_at(durable.index)) +
                                ": the Raft log and the databases come from different histories"};
  }
  return Status::ok();
}

// Finds databases, log, term and vote of different moments, as in a copy that was made while the node ran:
// the newest of them shows that the others are older than what the node had confirmed. Returns a message.
// Empty: they agree.
std::string find_mixture(const NodeOptions& options, const Log& log, EntryId durable) {
  const Index last = log.last_index();
  const bool has_newer_databases =
      durable.index > last || (durable.index > 0 && durable.index >= log.start().last.index &&
                               log.term_at(durable.index) != durable.term);
  const bool has_newer_log = last > log.start().last.index && log.term_at(last) > log.hard_state().term;
  if (!has_newer_databases && !has_newer_log) return {};
  return formatted(
      "the files in {} are inconsistent, as if they had been copied while the node was running: the Raft log "
      "ends at entry {}, the databases are at entry {}, and the stored term is {}",
      options.directory, text(EntryId{last, log.term_at(last)}), text(durable), log.hard_state().term);
}

// Entry after which replay begins. A damaged log may end below what the state machine holds, or hold entries
// there that were never committed: then it is replayed from its start, and the state machine skips what it
// has [A5].
Index replay_behind(const Log& log, EntryId durable, bool is_damaged) {
  const Index start = log.start().last.index;
  const bool disagrees = durable.index > log.last_index() || log.term_at(durable.index) != durable.term;
  return is_damaged && disagrees ? start : std::max(durable.index, start);
}

// Returns the newest entry of the Raft log that is known to be committed. The stored commit index lags by a batch, and one
// database may have been checkpointed beyond it. A replay that ended there would leave the other databases behind [C5].
Index known_commit(const Log& log, EntryId held) {
  const Index stored = log.recovered().commit;
  const bool is_in_log = held.index <= log.last_index() && log.term_at(held.index) == held.term;
  return is_in_log ? std::max(stored, held.index) : stored;
}

// Removes the log of a founding or a join that was cut off between steps 1 and 3. No promise to another node
// depends on it.
Status discard_unfinished_log(Disk& disk, const NodeOptions& options, const Identity& identity) {
  if (identity.node_id != 0 || !identity.cluster_id.is_set()) return Status::ok();
  DQLITE_TRY_VALUE(std::vector<std::string> names, disk.list(options.directory));
  const std::string state_prefix = std::string(node_files::kState.name) + "-";
  for (const std::string& name : names) {
    const bool is_logs =
        name.starts_with(state_prefix) || name.starts_with(base::kSegmentPrefix) || is_spare_name(name);
    if (!is_logs) continue;
    DQLITE_TRY(disk.remove(options.directory + "/" + name));
  }
  return disk.sync_directory(options.directory);
}

// Steps 1 and 2 up to the empty log.
Result<std::unique_ptr<Log>> begin_log(Disk& disk, const NodeOptions& options, IdentityFile& file,
                                       const ClusterId& cluster) {
  Identity identity = file.identity();
  DQLITE_TRY(discard_unfinished_log(disk, options, identity));
  identity.cluster_id = cluster;
  DQLITE_TRY(file.save(identity));
  LogOptions for_a_moment = log_options(options, identity);
  for_a_moment.spare_segments = 0;  // the member's own open prepares them
  return Log::open(disk, options.directory, for_a_moment);
}

Status make_first_entry(Log& log, const std::string& address, uint64_t instance, Index start,
                        uint32_t feature_level) {
  Recovered recovered = log.recovered();
  if (start != 0) {
    recovered.start = LogStart{{start, 1}, {}, 0};
    recovered.last_index = recovered.commit = start;
    DQLITE_TRY(log.reset(recovered.start));
  }
  CoreOptions core_options;
  core_options.self = 1;
  core_options.resumes_leadership = false;  // this core only makes the entry
  Core core(core_options, recovered);
  DQLITE_TRY(core.bootstrap(instance, address, feature_level));
  const Output output = core.take();
  return output.poisoned ? *output.poisoned : log.append(output.persist);
}

// Does step 3, and then opens the files as every other start does.
Result<MemberFiles> become_member(Disk& disk, const NodeOptions& options, IdentityFile& file, NodeId node_id,
                                  StateMachine& state_machine, FirstState* to_install = nullptr) {
  Identity identity = file.identity();
  identity.node_id = node_id;
  identity.join_target.clear();
  // The disk may have either identity after a failure, so this process must act as neither.
  Status saved = file.save(identity);
  if (saved && to_install != nullptr) saved = to_install->install();
  if (!saved) return Status(Code::kPoisoned, saved.message());
  return open_member_files(disk, options, file, state_machine);
}

// Fails a cluster's only voter. `reason` ends with the beginning of a sentence about a forced recovery.
void fail_only_voter(MemberFiles& files, const std::string& reason) {
  const Recovered& recovered = files.recovered;
  files.failed = {Code::kPoisoned, reason + kForceNewCluster};
  files.may_force_new_cluster = true;
  // The member takes part in nothing until it has failed, which is at once.
  files.recovered.vote_suspended_below = std::max(recovered.hard_state.term, files.log->highest_term()) + 1;
  files.recovered.hard_state = {files.recovered.vote_suspended_below, 0};
  files.recovered.commit = recovered.last_index;
}

void refuse_copy(const NodeOptions& options, MemberFiles& files) {
  fail_only_voter(files,
                  options.directory +
                      " was copied, restored or moved from another location, and is read-only because two "
                      "nodes with the same identity would form two diverging clusters. If the original "
                      "still exists, use it, and let this node join it with an empty directory. Otherwise, "
                      "to continue with this node as a new cluster, ");
}

// A corrupt last batch is cut like a torn write. If one database has its part of a transaction from that batch, the only
// voter must not continue by itself, because the other parts are lost.
void refuse_partial_state(const NodeOptions& options, MemberFiles& files, Index partly_held) {
  files.lost = formatted(
      "the Raft log is corrupt: in {} it ends at entry {}, but a database has entry {}, and the other "
      "databases may lack their part of that transaction",
      options.directory, files.recovered.last_index, partly_held);
  fail_only_voter(files, files.lost + ". Restore a backup; otherwise, ");
}

// Decides what becomes of a directory that was copied or moved. Other members judge it by the boot counter,
// but a node that is alone has nobody to ask [B7]. A directory that was moved to a new disk of its machine is
// mostly the only one, and a copy beside its original must not pass for that one. With a cluster id of its
// own the node is right in both cases.
Result<MemberFiles> settle_copy(Disk& disk, const NodeOptions& options, IdentityFile& file,
                                StateMachine& state_machine, MemberFiles files) {
  const Configuration& members = newest_configuration(files.recovered);
  if (members.members.size() > 1) return files;
  if (!file.was_copied_here() || !members.is_voter(files.identity.node_id)) {
    refuse_copy(options, files);
    return files;
  }
  files.log.reset();
  Status settled = decide_new_cluster(file).status();
  if (settled) settled = finish_new_cluster(disk, options, file, state_machine);
  if (!settled) return settled.in("creating a new cluster from a copied directory");
  return open_member_files(disk, options, file.identity(), false, state_machine);
}

constexpr size_t kBytesAtOnce = 1 << 20;

}  // namespace

Result<MemberFiles> open_member_files(Disk& disk, const NodeOptions& options, IdentityFile& file,
                                      StateMachine& state_machine) {
  if (file.identity().forces_new_cluster) {
    Status finished = finish_new_cluster(disk, options, file, state_machine);
    if (!finished) return finished.in("making this node a single-node cluster");
  }
  Result<MemberFiles> files =
      open_member_files(disk, options, file.identity(), file.knows_peers(), state_machine);
  // An identity that was replaced by an older copy may lack the level of the log.
  if (files && files->failed.is_ok())
    DQLITE_TRY(file.raise_feature_level(newest_configuration(files->recovered).feature_level));
  if (!files || !files->failed.is_ok() || !file.was_copied()) return files;
  return settle_copy(disk, options, file, state_machine, std::move(*files));
}

Result<MemberFiles> open_member_files(Disk& disk, const NodeOptions& options, const Identity& identity,
                                      bool knows_peers, StateMachine& state_machine) {
  MemberFiles files;
  files.identity = identity;
  Result<OpenedLog> opened = open_log_of_member(disk, options, identity, knows_peers);
  DQLITE_TRY(opened);
  files.failed = opened->failed;
  const EntryId held = state_machine.newest_held();
  files.held = held.index;
  files.damage = opened->damage;
  files.lost = opened->lost;
  files.may_force_new_cluster = opened->log == nullptr || opened->is_alone;
  if (opened->log == nullptr) return files;
  const EntryId durable = state_machine.durable_point();
  const Index start_before = opened->log->start().last.index;
  if (files.failed.is_ok()) {
    DQLITE_TRY(repair_interrupted_install(disk, options, *opened->log, durable));
  }
  if (opened->log->start().last.index != start_before) {
    opened->log.reset();
    DQLITE_TRY_VALUE(std::unique_ptr<Log> again,
                     Log::open(disk, options.directory, log_options(options, identity)));
    opened->log = std::move(again);
  }
  const Configuration& members = newest_configuration(opened->log->recovered());
  const bool has_others = members.members.size() != 1 || members.find(identity.node_id) == nullptr;
  if (const std::string mixture = find_mixture(options, *opened->log, durable);
      opened->vote_suspended_below == 0 && !mixture.empty() && (has_others || knows_peers)) {
    const Term seen = std::max({opened->log->highest_term(), opened->log->hard_state().term, durable.term});
    opened->log.reset();
    // A log from before the others joined counts as corrupt, because a restored sole voter would elect itself.
    opened = open_outdated_log(disk, options, identity, {seen + kUnheardTerms, mixture, has_others});
    DQLITE_TRY(opened);
    files.damage = opened->damage;
    files.lost = opened->lost;
  }
  const bool is_damaged = opened->vote_suspended_below != 0;
  DQLITE_TRY(check_agreement(*opened->log, durable, is_damaged));
  files.log = std::move(opened->log);
  files.recovered = files.log->recovered();
  files.recovered.commit = known_commit(*files.log, held);
  files.recovered.vote_suspended_below = opened->vote_suspended_below;
  files.recovered.was_restored = opened->was_restored;
  // Newer databases show that the log is an older copy, too.
  if (files.held <= opened->former_end.index) files.recovered.former_end = opened->former_end;
  DQLITE_TRY_VALUE(files.recovered.heard, read_peer_records(disk, options.directory, identity.cluster_id));
  DQLITE_TRY_VALUE(files.departed, read_departures(disk, options.directory, identity.cluster_id));
  DQLITE_TRY_VALUE(files.announced_levels, read_announced_levels(disk, options.directory));
  DQLITE_TRY_VALUE(files.replicas, read_replica_records(disk, options.directory));
  if (opened->is_alone) files.recovered.commit = files.recovered.last_index;
  // Term and vote are kept in memory alone if the log cannot be written: this member says nothing that
  // depends on them.
  if (!files.failed.is_ok()) files.recovered.hard_state = {opened->vote_suspended_below, 0};
  const Index partly_held = state_machine.partly_held();
  const bool elects_itself = !is_damaged && is_only_voter(files.recovered, identity.node_id);
  if (elects_itself && partly_held > files.recovered.last_index)
    refuse_partial_state(options, files, partly_held);
  files.applied = replay_behind(*files.log, durable, is_damaged);
  return files;
}

Result<MemberFiles> found_cluster(Disk& disk, const NodeOptions& options, IdentityFile& file,
                                  const std::string& address, bool adopted, StateMachine& state_machine,
                                  Index supplied) {
  DQLITE_TRY_VALUE(ClusterId cluster, random_cluster_id());
  const uint32_t level = supplied == 0 ? kFirstFeatureLevel : options.first_state->feature_level();
  DQLITE_TRY(file.raise_feature_level(level));
  {
    DQLITE_TRY_VALUE(std::unique_ptr<Log> log, begin_log(disk, options, file, cluster));
    DQLITE_TRY(make_first_entry(*log, address, file.identity().instance, adopted ? 1 : supplied, level));
  }
  if (supplied == 0) return become_member(disk, options, file, 1, state_machine);
  DQLITE_TRY(options.first_state->prepare(cluster));
  return become_member(disk, options, file, 1, state_machine, options.first_state);
}

Result<MemberFiles> enter_cluster(Disk& disk, const NodeOptions& options, IdentityFile& file,
                                  const ClusterId& cluster, NodeId node_id, StateMachine& state_machine) {
  DQLITE_TRY(begin_log(disk, options, file, cluster));
  return become_member(disk, options, file, node_id, state_machine);
}

Result<OfflineLog> read_offline_log(Disk& disk, const NodeOptions& options, const Identity& identity,
                                    const std::function<Status(const Entry&)>& visit) {
  LogOptions for_a_moment = log_options(options, identity);
  for_a_moment.spare_segments = 0;  // prepared when the member opens its log
  DQLITE_TRY_VALUE(const std::unique_ptr<Log> opened, Log::open(disk, options.directory, for_a_moment));
  Log& log = *opened;
  const Configuration& members = newest_configuration(log.recovered());
  OfflineLog result;
  result.is_alone = members.members.size() == 1 && members.find(identity.node_id) != nullptr;
  result.last = {log.last_index(), log.term_at(log.last_index())};
  for (const Member& member : members.members) {
    if (member.id != identity.node_id) result.peers.push_back(member.address);
  }
  if (!visit) return result;

  for (Index next = log.start().last.index + 1; next <= log.last_index();) {
    DQLITE_TRY_VALUE(std::vector<Entry> entries, log.read(next, log.last_index(), kBytesAtOnce));
    for (const Entry& entry : entries) DQLITE_TRY(visit(entry));
    next = entries.back().index + 1;
  }
  return result;
}

}  // namespace dqlite::raft
