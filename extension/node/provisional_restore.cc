#include "extension/node/provisional_restore.h"

#include <filesystem>
#include <optional>
#include <system_error>
#include <vector>

#include "raft/log/checked_file.h"

namespace dqlite::extension {
namespace {

constexpr const char* kProvisionalFile = "provisional";
constexpr const char* kDiscardingFile = "discarding";
constexpr uint32_t kProvisionalMagic = 0x76505144;  // "DQPv"

struct ProvisionalRecord {
  uint64_t boot_counter = 0;
  std::vector<std::string> names{};
  static void fields(auto& m, auto& each) { each(m.boot_counter, m.names); }
};

// Returns nothing if the file does not exist.
Result<std::optional<ProvisionalRecord>> read_provisional(const std::string& path) {
  DQLITE_TRY_VALUE(const std::optional<raft::CheckedContent> content,
                   raft::read_checked_if_exists(raft::posix_disk(), kProvisionalMagic, path));
  if (!content) return std::optional<ProvisionalRecord>();
  ProvisionalRecord record;
  FieldReader reader(content->body);
  reader(record);
  if (!reader.is_valid()) return Status(Code::kCorrupt, path + " is corrupt");
  return std::optional(record);
}

}  // namespace

Result<bool> ProvisionalRestore::settle(const raft::Identity& identity,
                                        const vfs::OpenParameters& parameters) {
  raft::Disk& disk = raft::posix_disk();
  DQLITE_TRY_VALUE(const std::optional<ProvisionalRecord> record,
                   read_provisional(path_of(kProvisionalFile)));
  if (record) {
    // An older version leaves the file in place, and may have committed transactions.
    const bool is_next_start = identity.boot_counter == record->boot_counter + 1;
    const bool may_join = parameters.listen || parameters.join;
    const bool restores = parameters.restore || parameters.restore_from;
    DQLITE_TRY(is_next_start && may_join && restores
                   ? disk.rename(path_of(kProvisionalFile), path_of(kDiscardingFile))
                   : disk.remove(path_of(kProvisionalFile)));
    DQLITE_TRY(disk.sync_directory(paths_.node_directory));
  }
  return discard();
}

// The identity is removed after the Raft log, because a start refuses a Raft log without an identity.
Result<bool> ProvisionalRestore::discard() {
  raft::Disk& disk = raft::posix_disk();
  DQLITE_TRY_VALUE(const std::optional<ProvisionalRecord> record, read_provisional(path_of(kDiscardingFile)));
  if (!record) return false;
  std::error_code ignored;
  const auto restored_at = std::filesystem::last_write_time(path_of(kDiscardingFile), ignored);
  for (const std::string& name : record->names) {
    // A file that another program has changed stays, and the new node treats it like any existing file.
    if (std::filesystem::last_write_time(paths_.directory + "/" + name, ignored) > restored_at) continue;
    const vfs::Path file = vfs::split_path(paths_.directory + "/" + name);
    DQLITE_TRY(raft::remove_file(disk, file.directory, file.name));
  }
  DQLITE_TRY_VALUE(const std::vector<std::string> names, disk.list(paths_.node_directory));
  for (const std::string& name : names) {
    if (name != "lock" && name != "identity" && name != kDiscardingFile)
      DQLITE_TRY(disk.remove(path_of(name)));
  }
  DQLITE_TRY(disk.sync_directory(paths_.node_directory));
  DQLITE_TRY(raft::remove_file(disk, paths_.node_directory, "identity"));
  DQLITE_TRY(raft::remove_file(disk, paths_.node_directory, kDiscardingFile));
  return true;
}

void ProvisionalRestore::allow() {
  const MutexLock lock(mutex_);
  state_ = State::kAllowed;
}

Status ProvisionalRestore::mark(const raft::Identity& identity, vfs::DatabaseSet& databases) {
  const MutexLock lock(mutex_);
  if (state_ != State::kAllowed || identity.node_id == 0) return Status::ok();
  ProvisionalRecord record{identity.boot_counter};
  for (const vfs::SharedDatabase& database : databases.databases()) {
    if (database->id() != 0) record.names.push_back(database->name());
  }
  state_ = State::kMarked;
  return base::replace_file(raft::posix_disk(), paths_.node_directory, kProvisionalFile,
                            raft::encode_checked(kProvisionalMagic, 1, write_fields(record)));
}

Status ProvisionalRestore::make_final() {
  const MutexLock lock(mutex_);
  if (state_ == State::kMarked)
    DQLITE_TRY(raft::remove_file(raft::posix_disk(), paths_.node_directory, kProvisionalFile));
  state_ = State::kFinal;
  return Status::ok();
}

}  // namespace dqlite::extension
