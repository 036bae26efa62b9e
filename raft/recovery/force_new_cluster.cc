#include "raft/recovery/force_new_cluster.h"

#include <algorithm>

#include "codec/base/random.h"
#include "codec/checksum.h"
#include "codec/fields.h"
#include "raft/log/state_file.h"
#include "raft/recovery/damaged_log.h"
#include "raft/recovery/marker_files.h"
#include "raft/recovery/member_files.h"

namespace dqlite::raft {

namespace {

// Opens the log with everything of it that can be read, ready to continue.
Result<std::unique_ptr<Log>> open_what_is_left(Disk& disk, const NodeOptions& options,
                                               const Identity& identity) {
  LogOptions with = log_options(options, identity);
  Result<std::unique_ptr<Log>> log = Log::open(disk, options.directory, with);
  if (log.status().code() != Code::kCorrupt) return log;
  with.on_damage = OnDamage::kKeepReadable;
  log = Log::open(disk, options.directory, with);
  if (log.status().code() == Code::kCorrupt) {
    // The state file is damaged, so term and vote are gone. In the new cluster nobody was ever promised a
    // vote.
    DQLITE_TRY(rebuild_state(disk, options.directory));
    log = Log::open(disk, options.directory, with);
  }
  if (!log) return log;
  with.on_damage = OnDamage::kMoveAside;
  with.raise_term_to = (*log)->highest_term() + 1;
  (*log).reset();
  return Log::open(disk, options.directory, with);
}

// True if the databases hold an entry that is not in the log, or another one in its place.
bool is_beyond(const Log& log, EntryId held) {
  const bool may_be_in_log = held.index >= log.start().last.index && held.index <= log.last_index();
  if (!may_be_in_log) return held.index > log.last_index();
  return held.term != 0 && log.term_at(held.index) != held.term;
}

Status append_configuration(Log& log, const IdentityFile& file, const NodeOptions& options, EntryId held) {
  const Identity& identity = file.identity();
  Member self{identity.node_id, identity.instance, options.listen, MemberRole::kVoter};
  const Member* before = newest_configuration(log.recovered()).find(identity.node_id);
  if (before != nullptr) self.address = before->address;
  const Term term = std::max({log.hard_state().term, log.highest_term(), held.term}) + 1;
  if (is_beyond(log, held)) {
    DQLITE_TRY(log.reset({{held.index, std::max<Term>(held.term, 1)}, {}, 0}));
  }
  Persist persist;
  persist.token = 1;
  persist.hard_state = HardState{term, identity.node_id};
  persist.commit = log.recovered().commit;
  // Members' ids are indexes of earlier entries, so no-ops fill the log up to this member's id.
  Index next = log.last_index() + 1;
  for (; next <= identity.node_id; next++) persist.entries.push_back({next, term, EntryKind::kNoop, nullptr});
  // The directory has the level even if the entry that raised it is lost.
  const Configuration alone{{self}, file.feature_level()};
  persist.entries.push_back(
      {next, term, EntryKind::kConfiguration, std::make_shared<const Bytes>(encode(alone))});
  return log.append({persist});
}

std::string names_of(const std::vector<Member>& members) {
  return text(Configuration{members});
}

std::string kept_of(const NewClusterPlan& plan) {
  std::string kept = plan.damage.empty() ? "everything" : "only its intact databases,";
  kept += " up to entry " + std::to_string(plan.kept);
  if (plan.kept <= plan.committed) return kept;
  return kept + ", including entries that are not known to be committed (after entry " +
         std::to_string(plan.committed) + ")";
}

std::string comparison_of(const NewClusterPlan& plan) {
  if (plan.last.index == 0 || plan.forgotten.empty()) return "";
  std::string all = " Its Raft log ends with entry " + text(plan.last);
  for (const Survivor& survivor : plan.survivors) {
    all += "; that of " + text(survivor.member) +
           (survivor.last ? " ends with entry " + text(*survivor.last) : " could not be compared");
  }
  return all +
         ". A member that did not respond has newer data if its last_term is higher, or is the same with a higher last_index.";
}

// Other members may have committed different entries in place of those that are not known to be committed.
std::string loss_of(const NewClusterPlan& plan) {
  const std::string loss = (plan.damage.empty() ? "" : " " + plan.damage) +
                           " Lost: any transactions that other members committed after entry " +
                           std::to_string(plan.committed) + " without this node";
  return plan.lost.empty() ? loss
                           : loss + ". Entries that this node had stored may be lost too: " + plan.lost;
}

}  // namespace

NewClusterPlan plan_for(const Identity& identity, const MemberFiles& files) {
  const Configuration& members = newest_configuration(files.recovered);
  NewClusterPlan plan;
  const Member* self = members.find(identity.node_id);
  plan.self = self != nullptr ? *self : Member{identity.node_id, identity.instance, identity.listen};
  plan.kept = std::max(files.recovered.last_index, files.held);
  plan.committed = std::max(files.recovered.commit, files.held);
  for (const Member& member : members.members) {
    if (member.id != identity.node_id) plan.forgotten.push_back(member);
  }
  if (files.log == nullptr) {
    plan.lost =
        "its term and vote are lost, so the end of the Raft log is uncertain. Any readable entries after entry " +
        std::to_string(plan.kept) +
        " are also kept. The other members are unknown and were not contacted, so make sure that none is running";
  } else {
    plan.lost = files.lost;
  }
  return plan;
}

Status check_best_survivor(const NewClusterPlan& plan) {
  const Member* best = nullptr;
  EntryId newest = plan.last;
  for (const Survivor& survivor : plan.survivors) {
    if (survivor.has_departed) {
      return {Code::kRefused, text(survivor.member) +
                                  " has already been recovered; let this node join it with an empty "
                                  "directory, or stop that member to recover this node instead"};
    }
    const EntryId last = survivor.last.value_or(EntryId());
    // A log that ends before its member's join cannot be recovered. This node's databases may be ahead of a damaged log.
    if (last.index < survivor.member.id || last.index <= plan.committed) continue;
    if (last.term < newest.term || (last.term == newest.term && last.index <= newest.index)) continue;
    best = &survivor.member;
    newest = last;
  }
  if (best == nullptr) return Status::ok();
  return {Code::kRefused,
          formatted("{} has newer data: its Raft log ends with entry {}, and this node's with entry {}; "
                    "recover that member instead, or stop it to discard its newer entries",
                    text(*best), text(newest), text(plan.last))};
}

std::string text_of_proposal(const NewClusterPlan& plan) {
  return formatted(
      "Nothing was changed. dqlite_recover('force') would make this node, {}, a new single-node cluster. It "
      "would keep {}.{}{}.{}",
      text(plan.self), kept_of(plan), comparison_of(plan), loss_of(plan),
      plan.forgotten.empty() ? ""
                             : " It would remove " + names_of(plan.forgotten) +
                                   "; a removed member can join again only with an empty directory.");
}

std::string text_of_report(const NewClusterPlan& plan, const ClusterId& cluster) {
  return formatted("This node, {}, is now a single-node cluster with the new id {}. It kept {}.{}.{}",
                   text(plan.self), cluster.text(), kept_of(plan), loss_of(plan),
                   plan.forgotten.empty() ? ""
                                          : " It removed " + names_of(plan.forgotten) +
                                                "; if a removed member still exists, stop it, move its "
                                                "directory away, and let it join this node.");
}

Result<ClusterId> random_cluster_id() {
  DQLITE_TRY_VALUE(uint64_t high, base::random_number());
  DQLITE_TRY_VALUE(uint64_t low, base::random_number());
  return ClusterId{high, low};
}

ClusterId successor_of(const ClusterId& former, uint64_t high) {
  return {high, codec::checksum(write_fields(high, former))};
}

Result<Identity> decide_new_cluster(IdentityFile& file, bool leaves_members) {
  DQLITE_TRY_VALUE(ClusterId cluster, random_cluster_id());
  Identity identity = file.at_current_location();
  identity.former_clusters.push_back(identity.cluster_id);
  identity.cluster_id = leaves_members ? successor_of(identity.cluster_id, cluster.high) : cluster;
  identity.forces_new_cluster = true;
  DQLITE_TRY(file.save(identity));
  // Peers that are still remembered would make a later damage look as if they could repair it. A failure is
  // made good at the next start.
  (void)file.forget_peers();
  return identity;
}

Status finish_new_cluster(Disk& disk, const NodeOptions& options, IdentityFile& file,
                          StateMachine& state_machine) {
  {
    DQLITE_TRY_VALUE(std::unique_ptr<Log> log, open_what_is_left(disk, options, file.identity()));
    Status appended = append_configuration(*log, file, options, state_machine.newest_held());
    if (!appended) return appended;
  }
  // Markers of the old cluster go: neither its repair nor its snapshot will be completed.
  Status removed = file.forget_peers();
  if (removed) removed = remove_repair_marker(disk, options.directory);
  if (removed) removed = remove_install_marker(disk, options.directory);
  return removed ? end_new_cluster(file) : removed;
}

Status end_new_cluster(IdentityFile& file) {
  Identity identity = file.identity();
  identity.forces_new_cluster = false;
  return file.save(identity);
}

}  // namespace dqlite::raft
