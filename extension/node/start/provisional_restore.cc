#include "extension/node/start/provisional_restore.h"

#include <algorithm>
#include <numeric>

#include "codec/base/io/node_names.h"
#include "codec/base/log/check_evidence.h"
#include "raft/log/node_files.h"
#include "vfs/file/changed_file.h"
#include "vfs/file/directory_tree.h"
#include "vfs/file/move_aside.h"
#include "vfs/replica/stray_files.h"

namespace dqlite::extension {
namespace {

using raft::node_files::kProvisional;

constexpr const char* kDiscardingFile = "discarding";

struct ProvisionalRecord {
  uint64_t boot_counter = 0;
  std::vector<std::string> names{};
  RestoreRequest request{};  // older versions neither write nor read it
  static void fields(auto& m, auto& each) { each(m.boot_counter, m.names, m.request.at, m.request.from); }
};

// A -wal or a -journal may hold a transaction of another program.
bool has_foreign_log(const std::string& path) {
  return vfs::is_occupied(vfs::posix_files(), path + "-wal") ||
         vfs::is_occupied(vfs::posix_files(), path + "-journal");
}

Result<VerifiedFile> verify_restored_file(const vfs::KnownFile& known) {
  const vfs::CheckpointRecord& record = known.record;
  const Status differs = Status::unexplained(Code::kCorrupt);
  const bool is_stub = record.index < record.database;
  DQLITE_TRY_VALUE(const vfs::FileInfo info, vfs::posix_files().path_info(known.path));
  if (is_stub || info.size_bytes != uint64_t{record.page_count} * record.page_size) return differs;
  if (has_foreign_log(known.path)) return differs;

  DQLITE_TRY_VALUE(const auto file, vfs::posix_files().open_database(known.path, false));
  DQLITE_TRY_VALUE(const std::vector<uint64_t> hashes, hash_restored_pages(*file, record));
  if (std::accumulate(hashes.begin(), hashes.end(), uint64_t{0}, std::bit_xor()) != record.checksum)
    return differs;
  return VerifiedFile{record, info};
}

Status take_restored_file(const vfs::NodePaths& paths, const VerifiedFile& verified, bool is_kept) {
  const std::string path = paths.directory + "/" + verified.record.name;
  DQLITE_TRY_VALUE(const vfs::FileInfo info, vfs::posix_files().path_info(path));
  if (info != verified.info || has_foreign_log(path))
    return {Code::kRefused, "cannot start the node: another program is changing " + path + "; try again"};

  raft::Disk& disk = raft::posix_disk();
  const base::Path file = base::split_path(path);
  if (!is_kept) return raft::remove_file(disk, file.directory, file.name);

  DQLITE_TRY(disk.rename(path, restored_path(paths.node_directory, verified.record.database)));
  return disk.sync_directory(file.directory);
}

Result<ProvisionalRecord> read_restore_marker(const std::string& node_directory, const char* name) {
  raft::NodeFile marker = kProvisional;
  marker.name = name;
  DQLITE_TRY_VALUE(const auto copies,
                   raft::read_node_file_copies(raft::posix_disk(), node_directory, marker));

  ProvisionalRecord record;
  if (!copies.empty()) FieldReader(copies.front().body).read_available(record);
  return record;
}

// Saves the files that this undo or an interrupted undo has taken, because the next restore would discard them. Their IDs follow
// the order of their names (archive/replay.h).
Status move_taken_files_aside(const vfs::NodePaths& paths) {
  DQLITE_TRY_VALUE(ProvisionalRecord record, read_restore_marker(paths.node_directory, kDiscardingFile));
  std::ranges::sort(record.names);

  vfs::Files& files = vfs::posix_files();
  for (size_t i = 0; i < record.names.size(); i++) {
    const std::string taken = restored_path(paths.node_directory, i + 1);
    if (!vfs::is_occupied(files, taken)) continue;

    const std::string path = paths.directory + "/" + record.names[i];
    DQLITE_TRY(vfs::move_aside(files, taken, path + base::kAsideSuffix));
  }
  return Status::ok();
}

}  // namespace

Status mark_provisional(const raft::Identity& identity, vfs::DatabaseDirectory& databases,
                        const RestoreRequest& request) {
  ProvisionalRecord record{.boot_counter = identity.boot_counter, .request = request};
  for (const vfs::SharedDatabase& database : databases.all()) {
    if (database->id() != 0) record.names.push_back(database->name());
  }
  return raft::write_node_file(raft::posix_disk(), databases.paths().node_directory, kProvisional,
                               write_fields(record));
}

Status remove_provisional_mark(const std::string& node_directory) {
  return raft::remove_node_file(raft::posix_disk(), node_directory, kProvisional);
}

Status inspect_provisional(const std::string& node_directory, const raft::Identity& identity,
                           StartFacts& facts) {
  using Provisional = StartFacts::Provisional;
  raft::Disk& disk = raft::posix_disk();
  DQLITE_TRY_VALUE(const bool is_discarding, disk.exists(node_directory + "/" + kDiscardingFile));
  const char* marker = is_discarding ? kDiscardingFile : kProvisional.name;
  DQLITE_TRY_VALUE(const bool exists, disk.exists(node_directory + "/" + marker));
  if (!exists) return Status::ok();

  DQLITE_TRY_VALUE(const ProvisionalRecord record, read_restore_marker(node_directory, marker));
  facts.provisional_request = record.request;

  // An older version leaves the file in place, and may have committed transactions.
  facts.provisional =
      record.boot_counter == identity.boot_counter ? Provisional::kUnused : Provisional::kUsed;
  if (is_discarding) facts.provisional = Provisional::kDiscarding;
  if (facts.provisional == Provisional::kUnused) facts.archived_names = record.names;
  return Status::ok();
}

std::vector<VerifiedFile> verify_restored_files(const vfs::NodePaths& paths) {
  const auto files = vfs::known_files(vfs::posix_files(), paths.directory, paths.node_directory);
  if (!files.is_ok()) return {};

  vfs::DirectoryTree tree(vfs::posix_files(), paths.directory);
  std::vector<VerifiedFile> verified;
  for (const vfs::KnownFile& file : *files) {
    // A file behind a symbolic link is outside the node's directory, and must not be removed.
    if (!tree.check_name(file.record.name).is_ok()) continue;

    const Result<VerifiedFile> same = verify_restored_file(file);
    if (same.is_ok()) verified.push_back(*same);
  }
  return verified;
}

// The identity is removed after the Raft log, because a start refuses a Raft log without an identity.
Status undo_restore(const vfs::NodePaths& paths, const StartFacts& facts, const StartPlan& plan,
                    const std::vector<VerifiedFile>& verified) {
  using Provisional = StartFacts::Provisional;
  const bool is_unused =
      facts.provisional == Provisional::kUnused || facts.provisional == Provisional::kDiscarding;
  DQLITE_TRY(DQLITE_CHECK_EVIDENCE(is_unused));
  // Reused files count as a download, which the next start may discard.
  if (plan.undo == StartPlan::Undo::kDeleteFiles || plan.undo == StartPlan::Undo::kReuseFiles)
    DQLITE_TRY(DQLITE_CHECK_EVIDENCE(facts.restorable == StartFacts::Restorable::kYes));

  raft::Disk& disk = raft::posix_disk();
  const std::string prefix = paths.node_directory + "/";
  DQLITE_TRY_VALUE(const bool has_begun, disk.exists(prefix + kDiscardingFile));
  if (!has_begun) DQLITE_TRY(disk.rename(prefix + kProvisional.name, prefix + kDiscardingFile));
  DQLITE_TRY(disk.sync_directory(paths.node_directory));

  if (plan.undo != StartPlan::Undo::kKeepFiles) {
    // From here on the node must not begin without data.
    if (plan.continues_restore) DQLITE_TRY(remember_restore(paths.node_directory, plan.restore));
    for (const VerifiedFile& file : verified)
      DQLITE_TRY(take_restored_file(paths, file, plan.undo != StartPlan::Undo::kDeleteFiles));
  }
  if (plan.undo == StartPlan::Undo::kKeepFiles || plan.undo == StartPlan::Undo::kMoveFilesAside)
    DQLITE_TRY(move_taken_files_aside(paths));

  DQLITE_TRY_VALUE(const std::vector<std::string> names, disk.list(paths.node_directory));
  for (const std::string& name : names) {
    const bool stays = name == base::kLockFile || name == base::kIdentityFile || name == kDiscardingFile ||
                       is_file_of_restore(name);
    if (!stays) DQLITE_TRY(disk.remove(prefix + name));
  }
  DQLITE_TRY(disk.sync_directory(paths.node_directory));
  DQLITE_TRY(raft::remove_file(disk, paths.node_directory, base::kIdentityFile));
  return raft::remove_file(disk, paths.node_directory, kDiscardingFile);
}

}  // namespace dqlite::extension
