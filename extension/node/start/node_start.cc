#include "extension/node/start/node_start.h"

#include "codec/base/log/event_log.h"
#include "codec/base/log/log_queue.h"
#include "codec/base/net/address.h"
#include "codec/base/random.h"
#include "extension/archive/restore_plan.h"
#include "extension/archive/settings/settings.h"
#include "extension/node/health/nested_nodes.h"
#include "extension/node/health/network_file_system.h"
#include "extension/node/start/descent_file.h"
#include "extension/node/start/keyless_start.h"
#include "extension/node/start/remembered_parameters.h"
#include "extension/node/start/start_inspection.h"
#include "raft/net/own_address.h"
#include "vfs/file/directory_tree.h"
#include "vfs/options/environment.h"
#include "vfs/os/launcher.h"

namespace dqlite::extension {
namespace {

// Returns null if another process has the lock.
Result<std::unique_ptr<raft::IdentityFile>> lock_node_directory(const vfs::NodePaths& paths) {
  auto file = raft::IdentityFile::open(raft::posix_disk(), paths.node_directory);
  if (file.status().code() == Code::kBusy) return std::unique_ptr<raft::IdentityFile>();
  return file;
}

Status renew_instance(raft::IdentityFile& file) {
  raft::Identity identity = file.identity();
  DQLITE_TRY_VALUE(identity.instance, base::random_number());
  DQLITE_TRY(file.save(identity));
  return file.accept_location();
}

// The copy has the same Raft log as the original, and so the same origin.
Status detach_from_original(const StartInspection& inspection, PreparedStart& start) {
  const std::string& node_directory = inspection.paths.node_directory;
  DQLITE_TRY(DescentFile(node_directory)
                 .store({.origin = inspection.descent.origin,
                         .duty = start.plan.duty,
                         .time = archive::utc_now(),
                         .former = {inspection.identity.cluster_id, inspection.log_end}}));
  if (!start.plan.archive.empty()) return Status::ok();

  // This cannot wait for the other parameters, because the next start may no longer find a copy.
  DQLITE_TRY_VALUE(RememberedParameters remembered, RememberedParameters::read(node_directory));
  remembered.repair(*start.identity);
  remembered.set(kArchiveParameter, "");
  return remembered.save();
}

Download download_of(const StartInspection& inspection) {
  const raft::EntryId first = archive::start_entry(inspection.verified_files.size());
  Download download{{{first.index, first.term}, {}}, inspection.descent};
  for (const VerifiedFile& file : inspection.verified_files) {
    vfs::CheckpointRecord& record = download.header.databases.emplace_back(file.record);
    record.index = first.index;
    record.term = first.term;
  }

  // The next cluster must repeat the choice of history that the provisional cluster has made.
  const std::optional<archive::Object>& origin = download.descent.origin;
  if (origin && origin->kind == archive::ObjectKind::kChosenOrigin)
    download.descent.duty = archive::Descent::Duty::kAbandon;
  return download;
}

Status become_new_node(const StartInspection& inspection, PreparedStart& start) {
  DQLITE_TRY(undo_restore(inspection.paths, inspection.facts, start.plan, inspection.verified_files));
  if (start.plan.undo == StartPlan::Undo::kReuseFiles) start.download = download_of(inspection);

  start.identity.reset();
  DQLITE_TRY_VALUE(start.identity, lock_node_directory(inspection.paths));
  // Another process may have run the new node meanwhile.
  if (start.identity != nullptr && start.identity->identity().boot_counter != 1) start.identity.reset();
  return Status::ok();
}

// The node stores its address last, and only then may a later start continue the join (StartFacts::join_target).
Status store_join_target(const vfs::OpenParameters& parameters, PreparedStart& start) {
  if (start.identity == nullptr) return Status::ok();

  raft::Identity identity = start.identity->identity();
  start.listened = identity.listen;
  if (!start.plan.join_target) return Status::ok();

  if (start.plan.begins_join() && parameters.listen) identity.listen.clear();
  identity.join_target = *start.plan.join_target;
  return start.identity->save(identity).in(kCannotStoreJoin);
}

// Does the part of the plan that precedes the opening of the databases. Founding needs a running node.
Status carry_out(const StartInspection& inspection, const vfs::OpenParameters& parameters,
                 PreparedStart& start) {
  const StartPlan& plan = start.plan;
  base::log_event(base::Level::kInfo, "start planned",
                  {{"plan", plan.description}, {"node", inspection.paths.directory}});
  if (!plan.notice.empty()) vfs::report_warning_to_launcher(plan.notice);
  if (!plan.warning.empty()) {
    base::queue_log(plan.warning);
    vfs::report_warning_to_launcher(plan.warning);
  }

  if (plan.undo != StartPlan::Undo::kNone) {
    DQLITE_TRY(become_new_node(inspection, start));
    return store_join_target(parameters, start);
  }

  if (inspection.facts.provisional != StartFacts::Provisional::kNone)
    DQLITE_TRY(remove_provisional_mark(inspection.paths.node_directory));
  if (plan.renews_instance) DQLITE_TRY(renew_instance(*start.identity));
  if (plan.duty == archive::Descent::Duty::kCloseFormer) DQLITE_TRY(detach_from_original(inspection, start));
  return store_join_target(parameters, start);
}

Result<StartInspection> inspect_and_plan(const vfs::NodePaths& paths, const vfs::OpenParameters& parameters,
                                         PreparedStart& start) {
  DQLITE_TRY_VALUE(StartInspection inspection, inspect(paths, start.caller));
  DQLITE_TRY_VALUE(start.plan, complete_plan(inspection, parameters));
  DQLITE_TRY(check_file_system(inspection.facts));
  DQLITE_TRY(check_archive_settings(inspection.facts, start.plan));
  if (start.plan.begins_join()) {
    const std::chrono::milliseconds timeout(
        parameters.timeout_ms.value_or(inspection.identity.default_timeout_ms()));
    DQLITE_TRY(check_reachable(*start.plan.join_target, listen_address(parameters, inspection.facts.listen),
                               Clock::now() + timeout));
  }
  DQLITE_TRY(check_keyless_start(inspection, parameters));
  return inspection;
}

// The boot counter is 0 if the directory has no readable identity.
raft::Identity stored_identity_of(const vfs::NodePaths& paths) {
  const auto file = raft::IdentityFile::inspect(raft::posix_disk(), paths.node_directory);
  return file.is_ok() ? (*file)->identity() : raft::Identity();
}

// True if the node has started exactly `count` times since `before`. An undo resets the boot counter, but changes the instance.
bool has_started_times(const raft::Identity& before, const raft::Identity& now, uint64_t count) {
  const bool is_same_node = before.boot_counter == 0 || now.instance == before.instance;
  return is_same_node && now.boot_counter == before.boot_counter + count;
}

}  // namespace

Result<PreparedStart> prepare_start(const vfs::NodePaths& paths, const StartCaller& caller,
                                    const vfs::OpenParameters& parameters) {
  // The facts hold only if no other process starts the node from here on.
  const raft::Identity before = stored_identity_of(paths);
  if (raft::DirectoryLock::holder(paths.node_directory)) return PreparedStart();

  PreparedStart start{.caller = caller};
  Result<StartInspection> inspection = inspect_and_plan(paths, parameters, start);
  if (!inspection.is_ok()) {
    if (!has_started_times(before, stored_identity_of(paths), 0)) return PreparedStart();
    return inspection.status();
  }

  DQLITE_TRY_VALUE(start.identity, lock_node_directory(paths));
  if (start.identity == nullptr) return start;
  if (!has_started_times(before, start.identity->identity(), 1)) {
    start.caller.has_guests = true;  // so that the store is not asked while other processes wait for the lock
    DQLITE_TRY_VALUE(*inspection, inspect_and_plan(paths, parameters, start));
  }

  DQLITE_TRY(carry_out(*inspection, parameters, start));
  if (start.identity == nullptr) return start;

  if (parameters.values.boolean(parameter::kSubdirectories) == true)
    DQLITE_TRY(vfs::mark_subdirectories(vfs::posix_files(), paths.directory, true));
  const bool has_address = !listen_address(parameters, start.listened).empty();
  note_nested_node(paths.directory, start.plan.creates_node, has_address);
  return start;
}

Status check_reachable(const std::string& join, const std::string& listen, Deadline deadline) {
  DQLITE_TRY_VALUE(const base::Addresses targets, base::parse_address_list(join));
  const Deadline end = part_of_time(deadline, 1, 2);
  for (const base::Address& target : targets)
    DQLITE_TRY(raft::net::check_reachable_from(target.text(), listen, end));
  return Status::ok();
}

Status check_node_values(const vfs::OpenParameters& parameters) {
  DQLITE_TRY(check_addresses(parameters));

  const std::string restore = parameters.restore.value_or("none");
  if (restore == "none" || restore == "required") return Status::ok();
  return archive::Planner::check_moment(restore).in("cannot apply restore=" + restore);
}

Status check_file_system(const StartFacts& facts) {
  // A refusal would leave the processes that use the node without a host.
  const bool is_in_use = facts.caller.kind == StartCaller::Kind::kTakeOver || facts.caller.has_guests;
  const bool is_new =
      facts.node == StartFacts::Node::kNone || (facts.node == StartFacts::Node::kNew && !is_in_use);
  return is_new ? check_file_system_of_new_node(facts.directory) : Status::ok();
}

Status check_archive_settings(const StartFacts& facts, const StartPlan& plan) {
  if (plan.archive.empty()) return Status::ok();

  const bool is_new = facts.node <= StartFacts::Node::kNew;
  // A refusal would leave the processes that use the node without a host. But a takeover retries with the stored archive.
  const bool takes_over = facts.caller.kind == StartCaller::Kind::kTakeOver;
  const bool is_needed_by_guests = takes_over ? plan.archive == facts.archive : facts.caller.has_guests;
  if (!is_new && is_needed_by_guests) return Status::ok();

  Status checked = archive::check_variables(vfs::environment_variables());
  if (checked.is_ok() && (is_new || plan.archive != facts.archive))
    checked = archive::ObjectStore::open(plan.archive).status();
  if (checked.is_ok()) return Status::ok();
  return {Code::kInvalid, std::string(is_new ? "cannot create a node" : "cannot start the node") +
                              " with this archive=: " + checked.message()};
}

}  // namespace dqlite::extension
