#include "extension/server/admin/node_commands.h"

#include <algorithm>
#include <chrono>
#include <filesystem>
#include <list>

#include "codec/base/io/node_names.h"
#include "codec/base/net/address.h"
#include "codec/base/text/json.h"
#include "codec/base/text/lists.h"
#include "codec/command.h"
#include "extension/archive/archiver.h"
#include "extension/archive/restore_plan.h"
#include "extension/node/drop_database.h"
#include "extension/node/file_stores.h"
#include "extension/node/local_node.h"
#include "raft/core/configuration.h"
#include "vfs/file/move_aside.h"
#include "vfs/replica/checkpointer.h"
#include "vfs/replica/verification.h"

namespace dqlite::extension {
namespace {

using ArchiveOrder = archive::Archiver::Order;
using raft::MemberAction;
using raft::MemberChange;
using raft::MemberRole;

Result<std::string> join_cluster(LocalNode& node, const CommandCall& call, const admin::Member& member) {
  const auto* address = std::get_if<std::string>(&member);
  if (address == nullptr) {
    return Status(Code::kInvalid,
                  "invalid argument to dqlite_join(): expected the address of a member as text, as in "
                  "dqlite_join('db1.example:9001')");
  }
  DQLITE_TRY(node.formation().join(*address, call.deadline()));
  return node.consensus().status().leader_address;
}

Result<std::string> found_without_missing(LocalNode& node, const CommandCall& call) {
  const Status founded = node.formation().run(
      {.kind = FormationDriver::Kind::kForce, .has_shared_names = node.existing_data().has_shared_names()},
      call.deadline());
  if (founded.code() != Code::kRefused) DQLITE_TRY(founded);

  // A member of a running cluster may still wait for the files of a machine that has never joined, or else for a choice.
  if (!founded.is_ok() && !node.existing_data().release_missing_machines()) {
    DQLITE_TRY_VALUE(const bool has_chosen, node.existing_data().reserved_files().choose_own_files());
    if (!has_chosen) return founded;
  }
  return node.consensus().status().leader_address;
}

admin::OptionalText name_leader(LocalNode& node, const CommandCall&) {
  raft::NodeStatus status = node.consensus().status();
  const bool hears =
      status.node_state != raft::NodeState::kPoisoned && status.node_state != raft::NodeState::kStopped;
  if (status.leader != 0 && hears) return status.leader_address;
  return std::nullopt;
}

Result<std::string> checkpoint_cluster(LocalNode& node, const CommandCall& call) {
  const auto begin = std::chrono::steady_clock::now();
  const uint64_t before = node.consensus().status().log_bytes_dropped;
  DQLITE_TRY_VALUE(vfs::CheckpointReport report,
                   node.storage().checkpointer().checkpoint_cluster(call.deadline(), call.busy_handler));
  // The checkpoint is done. A part of the log that cannot be dropped in time is dropped later.
  const Result<uint64_t> dropped = node.consensus().drop_log_prefix(call.deadline());
  const uint64_t after = dropped ? *dropped : before;
  const auto tenths_ms = (std::chrono::steady_clock::now() - begin) / std::chrono::microseconds(100);
  // Not printf, whose decimal point depends on the application's locale.
  return "{\"index\":" + std::to_string(report.index) + ",\"pages\":" + std::to_string(report.pages) +
         ",\"log_bytes_dropped\":" + std::to_string(after - std::min(before, after)) +
         ",\"milliseconds\":" + base::json_real(static_cast<double>(tenths_ms) / 10) + "}";
}

// Takes the name of a database, or its absolute path. A relative path could be that of another process.
Result<int64_t> drop_named_database(LocalNode& node, const CommandCall& call,
                                    const std::filesystem::path& given, const admin::OptionalText& key) {
  std::error_code ignored;
  const base::Path path = base::split_at_nearest(given, [&](const std::string& directory) {
    return given.is_absolute() && std::filesystem::equivalent(directory, node.directory(), ignored);
  });
  const std::string name = path.directory.empty() ? given.string() : path.name;
  if (!codec::is_database_name(name)) {
    return Status(Code::kInvalid,
                  "invalid argument to dqlite_drop(): expected the name of a database file in " +
                      node.directory() + ", as in dqlite_drop('tenant.db')");
  }
  if (key == admin::kWithClientKey) DQLITE_TRY(check_client_access(node.databases(), name));

  DQLITE_TRY_VALUE(const uint64_t index,
                   drop_database(node.access(), node.consensus(), name, call.deadline(), call.fence));
  return static_cast<int64_t>(index);
}

// True if the database is lost, or has corrupt pages that no other member can repair. A transaction cannot replace
// such pages, because it needs their content.
bool is_beyond_repair(LocalNode& node, vfs::Database& database, const CommandCall& call) {
  if (is_lost(node.storage().repairer(), database, node.consensus().status())) return true;
  if (database.id() == 0 || !is_only_member(node.consensus().status())) return false;

  const vfs::CopyFinding finding = vfs::verify_copy(database, call.is_cancelled);
  return finding.wrong_pages != 0 || database.versions().file().state() == vfs::FileState::kOverwritten;
}

bool tell_if_lost(LocalNode& node, const CommandCall& call, const std::string& name) {
  const vfs::SharedDatabase database = node.databases().find_name(name);
  return database != nullptr && is_beyond_repair(node, *database, call);
}

// The drop counts as inferred, so that a member that has not answered keeps its copy, which may be the last intact one.
Result<int64_t> drop_lost_database(LocalNode& node, const CommandCall& call, const std::string& name) {
  const vfs::SharedDatabase database = node.databases().find_name(name);
  if (database == nullptr || !is_beyond_repair(node, *database, call))
    return Status(Code::kRefused,
                  "nothing was changed: a member may have a copy of " + name + " now; see dqlite_status");

  // The drop leaves a file that the node has not recognized, and the next open would try to adopt it.
  const vfs::DatabaseFile& file = database->versions().file();
  vfs::Files& files = node.databases().files();
  if (is_unusable(file.state()) && vfs::is_occupied(files, file.path())) {
    DQLITE_TRY(node.access().read_barrier(call.deadline()));  // without a majority, nothing may change
    DQLITE_TRY(vfs::move_aside(files, file.path(), file.path() + base::kChangedSuffix));
  }

  DQLITE_TRY_VALUE(const uint64_t index, drop_database(node.access(), node.consensus(), *database,
                                                       DropCause::kInferred, call.deadline()));
  return static_cast<int64_t>(index);
}

// Reads all databases of this node. Returns sentences about the damaged ones, or an empty text.
Result<std::string> describe_damage(LocalNode& node, const CommandCall& call) {
  constexpr size_t kMaxDamagedNames = 20;
  std::vector<std::string> names;
  for (const vfs::SharedDatabase& database : node.databases().all()) {
    if (database->id() == 0) continue;

    const vfs::CopyFinding finding = vfs::verify_copy(*database, call.is_cancelled);
    if (call.is_cancelled()) return interrupted();
    if (!finding.status.is_ok() && !database->is_dropped()) names.push_back(database->name());
  }
  if (!node.databases().catalog().check_complete().is_ok())
    names.emplace_back("a database whose name is lost");
  if (names.empty()) return std::string();

  return "Missing or corrupt on this node: " + base::name_list(names, kMaxDamagedNames) +
         ". Another member may have the last intact copy, so keep its directory until 'dqlite-ctl verify' succeeds here. "
         "Save each such database there with 'dqlite-ctl backup FILE --allow-stale', and load it here after the recovery with "
         "'dqlite-ctl restore FILE'.";
}

// Makes the node a cluster of one: see raft::Node::recover. A damaged database does not prevent the recovery, because the other
// databases need it.
Result<std::string> recover_node(LocalNode& node, const CommandCall& call, const admin::OptionalText& mode) {
  DQLITE_TRY_VALUE(const std::string damage, describe_damage(node, call));
  const bool force = mode == admin::kForce;
  const Deadline deadline = call.deadline();

  raft::Node& consensus = node.consensus();
  // A failed node has what it could read of its damaged log in memory only, and the new log may have to begin
  // after the files.
  if (force && consensus.node_state() == raft::NodeState::kPoisoned) {
    const Status saved = node.storage().checkpointer().checkpoint_locally(deadline);
    DQLITE_TRY(saved.in("cannot checkpoint the readable part of the Raft log before the forced recovery"));
  }

  const raft::ClusterId former = consensus.status().identity.cluster_id;
  DQLITE_TRY_VALUE(std::string text, consensus.recover(force, deadline, damage));
  if (!force) return text;

  DQLITE_TRY(node.formation().run({.kind = FormationDriver::Kind::kRelease}, deadline));
  if (node.settings().has_archive) DQLITE_TRY(node.stored_facts().descent().expect_new_cluster(former));
  return text;
}

Result<std::string> transfer_leadership(LocalNode& node, const CommandCall& call,
                                        const std::vector<admin::Member>& successor) {
  MemberChange change;
  change.action = MemberAction::kTransfer;
  if (!successor.empty()) DQLITE_TRY(name_member(successor.front(), "dqlite_transfer", change));
  DQLITE_TRY_VALUE(raft::MemberAnswer answer,
                   transfer_between_transactions(node, change, call.timeout_ms, call.deadline()));
  return answer.leader_address;
}

Result<int64_t> remove_member(LocalNode& node, const CommandCall& call, const admin::Member& member) {
  MemberChange change;
  change.action = MemberAction::kRemove;
  DQLITE_TRY(name_member(member, "dqlite_remove", change));
  DQLITE_TRY_VALUE(raft::MemberAnswer answer, node.consensus().change_members(change, call.deadline()));
  return static_cast<int64_t>(answer.member_count);
}

Result<std::string> set_role(LocalNode& node, const CommandCall& call, const admin::Member& member,
                             const std::string& wanted) {
  MemberChange change;
  change.action = MemberAction::kSetRole;
  DQLITE_TRY(name_member(member, "dqlite_role", change));

  constexpr MemberRole kRoles[] = {MemberRole::kVoter, MemberRole::kStandby, MemberRole::kSpare};
  const MemberRole* role = std::ranges::find(kRoles, wanted, raft::role_name);
  if (role == std::end(kRoles))
    return Status(Code::kInvalid,
                  "invalid argument to dqlite_role(): expected the role 'voter', 'standby' or 'spare'");
  change.role = *role;
  DQLITE_TRY(node.consensus().change_members(change, call.deadline()));
  return wanted;
}

std::optional<admin::KeyUse> describe_security(LocalNode& node, const CommandCall&) {
  const raft::tls::Security& security = node.settings().security.settings();
  if (!security.keyring) return std::nullopt;

  const bool encrypts_forwarding = !security.allows_plaintext && !node.settings().addresses.listen.empty();
  return admin::KeyUse{security.keyring->path(), security.allows_plaintext, encrypts_forwarding};
}

std::optional<admin::NodeArchive> locate_archive(LocalNode& node, const CommandCall&) {
  if (node.archiver() == nullptr) return std::nullopt;
  const std::string& location = node.archiver()->location();
  const Result<std::unique_ptr<archive::ObjectStore>> objects = archive::ObjectStore::open(location);
  return admin::NodeArchive{location, objects ? (*objects)->store().description() : admin::OptionalText(),
                            node.consensus().status().identity.cluster_id.text()};
}

Result<admin::OptionalText> check_store_answers(LocalNode& node, const CommandCall& call) {
  if (node.archiver() == nullptr) return {std::nullopt};
  DQLITE_TRY_VALUE(
      const std::unique_ptr<archive::ObjectStore> objects,
      archive::ObjectStore::open(node.archiver()->location(), archive::ObjectStore::kBriefRetries));

  const auto is_late = [deadline = call.deadline()] { return Clock::now() >= deadline; };
  const auto ignore = [](const std::string&, uint64_t) { return Status::ok(); };
  // No object has this prefix.
  const Status listed =
      objects->store().list("0/", "", ignore, [&] { return is_late() || call.is_cancelled(); });
  if (listed.is_ok() || (listed.code() != Code::kTimeout && !is_late())) return {std::nullopt};
  return {objects->store().description()};
}

Status flush_applied(LocalNode& node, const CommandCall&) {
  const bool has_data =
      node.consensus().node_state() > raft::NodeState::kJoining && !node.consensus().is_spare();
  if (node.archiver() != nullptr && has_data) DQLITE_TRY(node.archiver()->flush(Clock::now()));
  return Status::ok();
}

template <ArchiveOrder order>
Result<admin::OptionalText> archive_applied(LocalNode& node, const CommandCall& call) {
  if (node.archiver() == nullptr) return {std::nullopt};
  DQLITE_TRY_VALUE(const raft::Index index, node.archiver()->archive_now(call.is_cancelled, order));
  if (const std::optional<archive::Position> parent = node.archiver()->state().inherited)
    return {position_text(parent->cluster, parent->entry.index)};
  return {position_text(node.consensus().status().identity.cluster_id, index)};
}

const auto kJoinHandler = AdminHandler::of<admin::kJoin, join_cluster>();
const auto kFoundHandler = AdminHandler::of<admin::kFound, found_without_missing>();
const auto kLeaderAddressHandler = AdminHandler::of<admin::kLeaderAddress, name_leader>();
const auto kCheckpointHandler = AdminHandler::of<admin::kCheckpoint, checkpoint_cluster>();
const auto kDropHandler = AdminHandler::of<admin::kDrop, drop_named_database>();
const auto kIsLostHandler = AdminHandler::of<admin::kIsLost, tell_if_lost>();
const auto kDropLostHandler = AdminHandler::of<admin::kDropLost, drop_lost_database>();
const auto kRecoverHandler = AdminHandler::of<admin::kRecover, recover_node>();
const auto kTransferHandler = AdminHandler::of<admin::kTransfer, transfer_leadership>();
const auto kRemoveHandler = AdminHandler::of<admin::kRemove, remove_member>();
const auto kRoleHandler = AdminHandler::of<admin::kRole, set_role>();
const auto kSecurityHandler = AdminHandler::of<admin::kSecurity, describe_security>();
const auto kArchiveLocationHandler = AdminHandler::of<admin::kArchiveLocation, locate_archive>();
const auto kArchiveProbeHandler = AdminHandler::of<admin::kArchiveProbe, check_store_answers>();
const auto kArchiveFlushHandler = AdminHandler::of<admin::kArchiveFlush, flush_applied>();
const auto kArchiveNowHandler = AdminHandler::of<admin::kArchiveNow, archive_applied<ArchiveOrder::kCheck>>();
const auto kArchiveBaseHandler =
    AdminHandler::of<admin::kArchiveBase, archive_applied<ArchiveOrder::kBase>>();
const auto kArchiveChooseHandler =
    AdminHandler::of<admin::kArchiveChoose, archive_applied<ArchiveOrder::kChoose>>();

}  // namespace

Status name_member(const admin::Member& member, const char* function, MemberChange& change) {
  if (const auto* id = std::get_if<int64_t>(&member); id != nullptr && *id > 0) {
    change.id = static_cast<raft::NodeId>(*id);
    return Status::ok();
  }
  if (const auto* address = std::get_if<std::string>(&member); address != nullptr && !address->empty()) {
    const Result<std::string> whole = base::complete_address(*address);
    change.address = whole ? *whole : *address;
    return Status::ok();
  }
  return {Code::kInvalid,
          std::string("invalid argument to ") + function +
              "(): expected a member's ID as a number or its address as text; see dqlite_cluster for both"};
}

Result<raft::MemberAnswer> transfer_between_transactions(LocalNode& node, const MemberChange& change,
                                                         int timeout_ms, Deadline deadline) {
  constexpr int kShare = 5;
  std::list<vfs::LeasedLock> locks;
  (void)node.lease_server().hold_write_locks(locks,
                                             Clock::now() + std::chrono::milliseconds(timeout_ms / kShare));
  return node.consensus().change_members(change, deadline);
}

}  // namespace dqlite::extension
