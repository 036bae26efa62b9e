#include "vfs/replica/copy_installer.h"

#include "vfs/replica/database_set.h"

namespace dqlite::vfs {
namespace {

// How long the replacement of a file waits until stock SQLite does not read it any more.
constexpr std::chrono::seconds kInstallTimeout{5};

}  // namespace

Result<SharedDatabase> CopyInstaller::find_or_create(const CheckpointRecord& record) {
  // Readers do not expect a database that was here before to be empty.
  if (databases_.catalog().skipped_of_unnamed(record.database))
    DQLITE_TRY(databases_.add_missing(record, "its checkpoint record was lost"));
  if (SharedDatabase known = databases_.find_id(record.database)) return known;
  const CheckpointRecord stub = stub_record(record.database, record.name, record.page_size);
  const Status created = databases_.create(stub.database, {stub.name, stub.page_size}, {stub.index, 0});
  DQLITE_TRY(created.code() == Code::kRefused ? databases_.add_unusable(stub, created) : created);
  return databases_.find_id(record.database);
}

Result<bool> CopyInstaller::install(const CheckpointRecord& record, const PageSource& source) {
  return install_with(record, [&](Database& database) -> Result<bool> {
    DQLITE_TRY(database.replace(record, source, Clock::now() + kInstallTimeout));
    return true;
  });
}

Result<bool> CopyInstaller::install(const CheckpointRecord& record, StagedCopy* copy) {
  return install_with(record, [&](Database& database) -> Result<bool> {
    if (copy == nullptr || !copy->is_complete()) return false;

    const Status installed = copy->install(database, Clock::now() + kInstallTimeout);
    const bool needs_repair = installed.code() == Code::kCorrupt || installed.code() == Code::kFull;
    if (needs_repair && database.versions().file().failure().is_ok()) return false;
    DQLITE_TRY(installed);
    return true;
  });
}

Result<bool> CopyInstaller::install_with(const CheckpointRecord& record, const Move& move) {
  MutexLock applying(databases_.applier().applying());
  if (databases_.find_id(record.database) == nullptr && !databases_.lacks(record)) return false;
  DQLITE_TRY_VALUE(SharedDatabase database, find_or_create(record));
  if (is_unusable(database->versions().file().state())) {
    DQLITE_TRY(databases_.require_entries(*database, record.index));
    return false;
  }
  // Compares with the file, and not with what is published: the log that could rebuild the rest goes with the
  // old state.
  if (record.index <= database->committed().file->record().index) return false;
  database->file_watcher().keep("a snapshot arrived for it");
  const uint64_t corrupt_pages = databases_.repairer().pages_found();
  Result<bool> has_moved = move(*database);
  databases_.repairer().maybe_read_again(corrupt_pages);
  DQLITE_TRY(has_moved);
  if (!*has_moved) {
    DQLITE_TRY(databases_.require_entries(*database, record.index));
    return false;
  }
  databases_.copy_arrived(*database);
  return true;
}

Status CopyInstaller::install_file(const CheckpointRecord& record, const std::string& path,
                                   std::vector<uint64_t> hashes) {
  MutexLock applying(databases_.applier().applying());
  DQLITE_TRY_VALUE(SharedDatabase database, find_or_create(record));
  if (is_unusable(database->versions().file().state())) return Status::unexplained(Code::kUnsupported);
  DQLITE_TRY(database->take(record, path, std::move(hashes), Clock::now() + kInstallTimeout));
  databases_.copy_arrived(*database);
  return Status::ok();
}

}  // namespace dqlite::vfs
