// The admin commands behind `dqlite-ctl import` and `dqlite-run --import`.
#include <algorithm>

#include "codec/command.h"
#include "extension/node/file_import.h"
#include "extension/node/health/health.h"
#include "extension/node/health/node_condition.h"
#include "extension/node/import/file_survey.h"
#include "extension/server/admin/admin_command.h"

namespace dqlite::extension {
namespace {

// A guest may send any name.
Status check_imported_name(LocalNode& node, const std::string& name) {
  const std::string path = node.directory() + "/" + name;
  if (!codec::is_database_name(name))
    return {Code::kRefused, "cannot import " + name + ": " + codec::kDatabaseNameRule};
  if (vfs::is_link(node.databases().files(), path))
    return {Code::kRefused, "cannot import " + path + ": it is a symbolic link; put its target in its place"};
  return node.databases().check_name(name);
}

vfs::Selection selection_for(const std::string& directory, admin::ImportScope scope,
                             const std::string& name) {
  using Scope = vfs::Selection::Scope;
  const bool is_of_host = scope == admin::ImportScope::kSelectionOfHost;
  vfs::Selection selection = is_of_host ? vfs::selection_of(directory) : vfs::Selection{directory};
  if (is_of_host && name.empty()) selection = selection_with_pending(directory);
  if (!name.empty()) selection.names.insert(name);

  // A node whose program uses URIs has no selection, so the directory that the operator has named is meant.
  const bool selects_nothing = selection.scope == Scope::kNames && selection.names.empty();
  if (scope == admin::ImportScope::kDirectory || (is_of_host && selects_nothing))
    selection.scope = Scope::kDirectory;
  if (scope == admin::ImportScope::kSubdirectories) selection.scope = Scope::kSubdirectories;
  return selection;
}

Result<admin::Imported> import_selected(LocalNode& node, const CommandCall& call, admin::ImportScope scope,
                                        const std::string& name, bool waits_for_cluster) {
  if (!name.empty()) DQLITE_TRY(check_imported_name(node, name));

  const ImportOrder order{.selection = selection_for(node.directory(), scope, name),
                          .timeout_ms = call.timeout_ms,
                          .may_call_sqlite = call.may_call_sqlite,
                          .waits_for_cluster = waits_for_cluster,
                          .is_cancelled = call.is_cancelled};
  DQLITE_TRY_VALUE(const ImportReport report, import_files(node, order));
  return admin::Imported{report.imported, report.problems};
}

std::string describe_import(LocalNode& node, const CommandCall&) {
  return import_progress_text(node);
}

// True if the leader may still be waiting for voters (extension/node/formation/formation.h).
bool may_await_voters(const raft::NodeStatus& status, int64_t machines) {
  const auto voters = std::ranges::count(status.members, raft::MemberRole::kVoter,
                                         [](const auto& each) { return each.member.role; });
  const int64_t wanted = std::min(machines, static_cast<int64_t>(status.identity.voters));
  return status.node_state != raft::NodeState::kLeader && wanted > 1 && voters < wanted;
}

// A file that cannot be adopted delays only a first start. In a running cluster, its statements keep their timeouts.
Status check_first_data(LocalNode& node, const std::string& name, bool was_member) {
  DQLITE_TRY(node.storage().replication().has_state());
  if (name.empty()) return Status::ok();

  ReservedFiles& files = node.existing_data().reserved_files();
  if (was_member) return files.check_arriving(name, node.consensus().recent_status());
  return files.check(name);
}

admin::OptionalText describe_start_obstacle(LocalNode& node, const CommandCall&,
                                            const admin::NodeStart& start) {
  const HealthFacts facts = node.health().facts();
  const raft::NodeState state = facts.status.node_state;
  if (state >= raft::NodeState::kRemoved) return std::nullopt;
  if (state == raft::NodeState::kJoining && !facts.membership_obstacle.empty())
    return facts.membership_obstacle;

  if (node.consensus().is_spare()) return std::nullopt;

  // A new node with join= has given up, and only an operator can end that.
  if (state == raft::NodeState::kNew && (start.was_member || facts.is_meant_to_join)) return std::nullopt;

  // Only an operator can end this, so statements keep their timeouts.
  if (start.database && !other_cluster_warning(facts.status).empty()) return std::nullopt;

  const Status data =
      start.database ? check_first_data(node, *start.database, start.was_member) : Status::ok();
  const bool may_commit = node.formation().admit(FormationDriver::Kind::kCommit).cause.is_ok();
  if (start.was_member && data.is_ok() && may_commit) return std::nullopt;

  if (facts.is_adopting && may_commit && !data.is_ok()) return data.message();  // names the cause
  if (const Health health = assess_health(facts); !health.is_ready) return health.summary;
  if (!data.is_ok()) return data.message();

  if (may_await_voters(facts.status, start.machines)) return std::string();
  return std::nullopt;
}

admin::OptionalText describe_unreplicated(LocalNode& node, const CommandCall&) {
  std::vector<Status> failures;
  const std::vector<vfs::UnreplicatedFile> files =
      node.file_survey().search(selection_with_pending(node.directory()), Deadline::max(), &failures);
  if (!files.empty()) return vfs::unreplicated_text(files);
  if (!failures.empty()) return failures.front().message() + "; to do so, run";
  return std::nullopt;
}

const auto kImportHandler = AdminHandler::of<admin::kImport, import_selected>();
const auto kImportProgressHandler = AdminHandler::of<admin::kImportProgress, describe_import>();
const auto kStartObstacleHandler = AdminHandler::of<admin::kStartObstacle, describe_start_obstacle>();
const auto kUnreplicatedHandler = AdminHandler::of<admin::kUnreplicated, describe_unreplicated>();

}  // namespace

}  // namespace dqlite::extension
