#include "extension/server/admin/import_commands.h"

#include <algorithm>

#include "codec/command.h"
#include "extension/node/file_import.h"
#include "extension/node/health/health.h"
#include "extension/node/health/node_condition.h"
#include "extension/node/import/file_survey.h"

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

vfs::Selection selection_for(const std::string& directory, const std::string& scope,
                             const std::string& name) {
  using Scope = vfs::Selection::Scope;
  vfs::Selection selection = scope == "node" ? vfs::selection_of(directory) : vfs::Selection{directory};
  if (scope == "node" && name.empty()) selection = selection_with_pending(directory);
  if (!name.empty()) selection.names.insert(name);

  // A node whose program uses URIs has no selection, so the directory that the operator has named is meant.
  const bool selects_nothing = selection.scope == Scope::kNames && selection.names.empty();
  if (scope == "directory" || (scope == "node" && selects_nothing)) selection.scope = Scope::kDirectory;
  if (scope == "subdirectories") selection.scope = Scope::kSubdirectories;
  return selection;
}

Result<SqlRows> import_selected(LocalNode& node, const CommandCall& call) {
  const std::string name = text_at(call.arguments, 1);
  if (!name.empty()) DQLITE_TRY(check_imported_name(node, name));

  const auto* waits = value_at<int64_t>(call.arguments, 2);
  const ImportOrder order{.selection = selection_for(node.directory(), text_at(call.arguments, 0), name),
                          .timeout_ms = call.timeout_ms,
                          .may_call_sqlite = call.may_call_sqlite,
                          .waits_for_cluster = waits != nullptr && *waits == 1,
                          .is_cancelled = call.is_cancelled};
  DQLITE_TRY_VALUE(const ImportReport report, import_files(node, order));

  SqlRows rows = one_value(static_cast<int64_t>(report.imported));
  for (const std::string& problem : report.problems) rows.push_back({problem});
  return rows;
}

Result<SqlRows> describe_import(LocalNode& node, const CommandCall&) {
  return one_value(import_progress_text(node));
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

Result<SqlRows> describe_start_obstacle(LocalNode& node, const CommandCall& call) {
  const HealthFacts facts = node.health().facts();
  const raft::NodeState state = facts.status.node_state;
  if (state >= raft::NodeState::kRemoved) return SqlRows{};
  if (state == raft::NodeState::kJoining && !facts.membership_obstacle.empty())
    return one_value(facts.membership_obstacle);

  if (node.consensus().is_spare()) return SqlRows{};

  const auto* member_flag = value_at<int64_t>(call.arguments, 1);
  const bool was_member = member_flag != nullptr && *member_flag == 1;
  // A new node with join= has given up, and only an operator can end that.
  if (state == raft::NodeState::kNew && (was_member || facts.is_meant_to_join)) return SqlRows{};

  const auto* name = value_at<std::string>(call.arguments, 2);
  // Only an operator can end this, so statements keep their timeouts.
  if (name != nullptr && !other_cluster_warning(facts.status).empty()) return SqlRows{};

  const Status data = name == nullptr ? Status::ok() : check_first_data(node, *name, was_member);
  const bool may_commit = node.formation().admit(FormationDriver::Kind::kCommit).cause.is_ok();
  if (was_member && data.is_ok() && may_commit) return SqlRows{};

  if (facts.is_adopting && may_commit && !data.is_ok()) return one_value(data.message());  // names the cause
  if (const Health health = assess_health(facts); !health.is_ready) return one_value(health.summary);
  if (!data.is_ok()) return one_value(data.message());

  const auto* machines = value_at<int64_t>(call.arguments, 0);
  if (machines != nullptr && may_await_voters(facts.status, *machines)) return one_value(std::string());
  return SqlRows{};
}

Result<SqlRows> describe_unreplicated(LocalNode& node, const CommandCall&) {
  std::vector<Status> failures;
  const std::vector<vfs::UnreplicatedFile> files =
      node.file_survey().search(selection_with_pending(node.directory()), Deadline::max(), &failures);
  if (!files.empty()) return one_value(vfs::unreplicated_text(files));
  if (!failures.empty()) return one_value(failures.front().message() + "; to do so, run");
  return SqlRows{};
}

}  // namespace

const AdminCommand kImportCommand = {"import", import_selected};
const AdminCommand kImportProgressCommand = {"import_progress", describe_import};
const AdminCommand kStartObstacleCommand = {"start_obstacle", describe_start_obstacle};
const AdminCommand kUnreplicatedCommand = {"unreplicated", describe_unreplicated};

}  // namespace dqlite::extension
