#include "vfs/replica/copy_installer.h"

#include "vfs/replica/repairer.h"

namespace dqlite::vfs {
namespace {

// How long the replacement of a file waits until stock SQLite does not read it any more.
constexpr std::chrono::seconds kInstallTimeout{5};

}  // namespace

Result<SharedDatabase> CopyInstaller::find_or_create(const CheckpointRecord& record) {
  // Readers do not expect a database that was here before to be empty.
  if (databases_.catalog().skipped_of_unnamed(record.database))
    DQLITE_TRY(set_.add_missing(record, "its checkpoint record was lost"));
  if (SharedDatabase known = databases_.find_id(record.database)) return known;
  const CheckpointRecord stub = stub_record(record.database, record.name, record.page_size);
  const Status created = set_.create(stub.database, {stub.name, stub.page_size}, {stub.index, 0});
  DQLITE_TRY(created.code() == Code::kRefused ? set_.add_unusable(stub, created) : created);
  return databases_.find_id(record.database);
}

Result<bool> CopyInstaller::install(const CheckpointRecord& record, const PageSource& source) {
  return install_with(record, [&](Database& database, bool& /*needs_repair*/) {
    return database.replace(record, source, Clock::now() + kInstallTimeout);
  });
}

Result<bool> CopyInstaller::install(const CheckpointRecord& record, StagedCopy* copy) {
  return install_with(copy != nullptr ? copy->target() : record, [&](Database& database, bool& needs_repair) {
    needs_repair = copy == nullptr || !copy->is_complete();
    if (needs_repair) return Status::unexplained(Code::kNotFound);

    Status installed = copy->install(database, Clock::now() + kInstallTimeout);
    const bool is_repairable = installed.code() == Code::kCorrupt || installed.code() == Code::kFull;
    needs_repair = is_repairable && database.versions().file().failure().is_ok();
    return installed;
  });
}

Result<bool> CopyInstaller::install_with(const CheckpointRecord& record, const Move& move) {
  MutexLock applying(databases_.applying());
  if (databases_.find_id(record.database) == nullptr && !databases_.lacks(record)) return false;
  DQLITE_TRY_VALUE(SharedDatabase database, find_or_create(record));
  if (is_unusable(database->versions().file().state())) {
    DQLITE_TRY(set_.require_entries(*database, record.index));
    return false;
  }
  // Compares with the file, and not with what is published: the log that could rebuild the rest goes with the
  // old state.
  if (record.index <= database->committed().file->record().index) return false;
  database->file_watcher().keep("a snapshot arrived for it");
  const uint64_t corrupt_pages = repairer_.pages_found();
  bool needs_repair = false;
  const Status moved = set_.install_copy(*database, record, [&] { return move(*database, needs_repair); });
  repairer_.maybe_read_again(corrupt_pages);
  if (needs_repair) {
    DQLITE_TRY(set_.require_entries(*database, record.index));
    return false;
  }
  DQLITE_TRY(moved);
  return true;
}

Status CopyInstaller::install_file(const CheckpointRecord& record, const std::string& path,
                                   std::vector<uint64_t> hashes) {
  MutexLock applying(databases_.applying());
  DQLITE_TRY_VALUE(SharedDatabase database, find_or_create(record));
  if (is_unusable(database->versions().file().state())) return Status::unexplained(Code::kUnsupported);
  return set_.install_copy(*database, record, [&] {
    return database->take(record, path, std::move(hashes), Clock::now() + kInstallTimeout);
  });
}

}  // namespace dqlite::vfs
