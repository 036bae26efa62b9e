#include "extension/server/admin/files_commands.h"

#include <algorithm>
#include <filesystem>

#include "codec/checksum.h"
#include "codec/fields.h"
#include "codec/node/paged_databases.h"
#include "codec/options/path_values.h"
#include "extension/node/file_stores.h"
#include "extension/server/admin/health_rows.h"

namespace dqlite::extension {
namespace {

using codec::LockRequest;

// The program's responses may wait for this long.
constexpr std::chrono::seconds kPagesTimeout{2};

bool is_written_store(const vfs::SharedDatabase& database) {
  return database != nullptr && database->id() != 0 && codec::is_file_store(database->name());
}

// Machines without any data create the store of --files to compare their files.
bool has_only_file_stores(LocalNode& node) {
  std::vector<vfs::SharedDatabase> databases = node.databases().all();
  std::erase_if(databases, [](const vfs::SharedDatabase& each) { return each->id() == 0; });
  return !databases.empty() && std::ranges::all_of(databases, is_written_store);
}

Result<raft::NodeStatus> status_for_files(LocalNode& node) {
  raft::NodeStatus status = node.consensus().recent_status();
  if (node.consensus().replays_history() || status.identity.node_id == 0)
    return Status(Code::kBusy, "this node is catching up");
  return status;
}

bool counts_for_files(const raft::MemberStatus& each) {
  return each.member.role != raft::MemberRole::kSpare && !raft::is_replica(each.member, each.replica);
}

// Returns the path without links of the cluster key, or those of the key and the certificate in a directory.
// The certificate of another machine would not match the key.
std::vector<std::string> tls_paths(LocalNode& node) {
  const std::string path = node.settings().security.path();
  if (path.empty()) return {};
  if (std::error_code ignored; !std::filesystem::is_directory(path, ignored))
    return {codec::resolved_path(path)};

  return {codec::resolved_path(path + "/tls.key"), codec::resolved_path(path + "/tls.crt")};
}

Result<codec::FilesFacts> describe_for_files(LocalNode& node, const CommandCall&, const std::string& lock) {
  DQLITE_TRY_VALUE(const raft::NodeStatus status, status_for_files(node));

  LockRequest history{.name = lock};
  node.stored_facts().lock_history().handle_request(history, status.identity.node_id);
  const raft::NodeId home = history.last_run.member != 0 ? history.last_run.member : origin_of_data(node);

  codec::FilesFacts facts{.member = status.identity.node_id,
                          .home_member = home,
                          .home_address = "member " + std::to_string(home),
                          .home_epoch = history.last_run.epoch,
                          .listed_count = node.formation().get(&formation::Formation::listed_machines)};
  for (const raft::MemberStatus& each : status.members) {
    if (each.member.id == home) facts.home_address = each.member.address;
    if (counts_for_files(each)) facts.member_count++;
  }

  // An import turns a reserved name into a database, so this order misses none.
  facts.databases = node.existing_data().reserved_names().names();
  facts.databases.emplace_back(codec::FilesFacts::kEndOfReserved);

  // A leader also knows the names that other members have tried to create.
  const auto paged = codec::paged_databases(node.directory());
  for (const vfs::SharedDatabase& database : node.databases().all()) {
    if (database->id() != 0 || !paged.contains(database->name())) facts.databases.push_back(database->name());
  }
  return facts;
}

Result<codec::FilesDetails> detail_for_files(LocalNode& node, const CommandCall&, const std::string&) {
  DQLITE_TRY_VALUE(const raft::NodeStatus status, status_for_files(node));
  const raft::Identity& own = status.identity;

  codec::FilesDetails details;
  // A forced recovery and a start from an archive change the cluster's ID, and each join changes the member's.
  details.lineage = codec::checksum(write_fields(own.cluster_id, own.node_id), own.instance);
  details.has_brought_data =
      node.stored_facts().has_brought_data().value_or(origin_of_data(node) == own.node_id);
  details.key_paths = tls_paths(node);
  return details;
}

Result<admin::PlainMembers> list_plain_members(LocalNode& node, const CommandCall& call, const std::string&) {
  DQLITE_TRY_VALUE(const ClusterReport report,
                   collect_report(node, HealthScope::kAllMembers, call.is_cancelled));
  DQLITE_TRY_VALUE(const raft::NodeStatus status, status_for_files(node));

  admin::PlainMembers members;
  for (const raft::MemberStatus& each : status.members) {
    const auto found = std::ranges::find(report.members, each.member.id, &MemberReport::id);
    const bool is_plain = found != report.members.end() && found->own.is_plain == true;
    if (counts_for_files(each) && is_plain) members.ids.push_back(each.member.id);
  }
  return members;
}

codec::PagesAnswer allow_pages(LocalNode& node, const CommandCall&, const std::string&) {
  return {node.consensus().raise_feature_level(raft::kFeatureLevelPages, Clock::now() + kPagesTimeout)};
}

const auto kFilesFactsHandler = AdminHandler::of<admin::kFilesFacts, describe_for_files>();
const auto kFilesDetailsHandler = AdminHandler::of<admin::kFilesDetails, detail_for_files>();
const auto kFilesPlainHandler = AdminHandler::of<admin::kFilesPlain, list_plain_members>();
const auto kFilesPagesHandler = AdminHandler::of<admin::kFilesPages, allow_pages>();

}  // namespace

// Without its files, the program would run on a stale directory.
Status check_uses_files(LocalNode& node, const std::string& lock, codec::FilesReadiness files) {
  const std::string store = codec::file_store_name(lock);
  const vfs::SharedDatabase database = node.databases().find_name(store);
  if (files != codec::FilesReadiness::kUnused || !is_written_store(database) ||
      belongs_to_application(*database))
    return Status::ok();
  return {
      Code::kBusy,
      "the cluster stores files for this lock, but this launcher has no --files; add that option or, to stop replicating "
      "the files, run: dqlite-ctl drop " +
          store};
}

// A machine with data founds the cluster (raft/bootstrap/founding.h).
raft::NodeId origin_of_data(LocalNode& node) {
  const bool has_data = (node.databases().has_data() && !has_only_file_stores(node)) ||
                        !node.existing_data().reserved_names().is_empty();
  const bool is_member =
      std::ranges::contains(node.consensus().recent_status().members, formation::kFounderId,
                            [](const auto& each) { return each.member.id; });
  return has_data && is_member ? formation::kFounderId : 0;
}

}  // namespace dqlite::extension
