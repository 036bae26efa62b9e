// Finds out why a database file cannot be opened, and moves it aside. The file is renamed and never deleted:
//
//   1. if the foreign file still has the pages of the checkpoint, they are copied (database_file_path.cc)
//   2. its -wal, -shm and -journal are renamed, then the file, and the directory is synced
//   3. the copy gets the name of the database, or else an empty file does
//
// The checkpoint record does not change. So after a crash at any step, and until the pages have arrived, the next
// open finds again that the file is not the record's.
#include <algorithm>

#include "codec/base/clock.h"
#include "codec/base/io/node_names.h"
#include "codec/page.h"
#include "vfs/file/database_file_state.h"
#include "vfs/file/move_aside.h"

namespace dqlite::vfs {
namespace {

constexpr uint8_t kWalFormatVersion = 2;

// False for an empty file without side files, which may be that of an earlier start.
bool holds_something(Files& files, const std::string& path) {
  const Result<FileInfo> info = files.path_info(path);
  if (info ? info->size_bytes != 0 : info.status().code() != Code::kNotFound) return true;
  return std::ranges::any_of(kSideFiles, [&](const char* suffix) {
    return files.path_info(path + suffix).status().code() != Code::kNotFound;
  });
}

}  // namespace

Result<std::unique_ptr<DatabaseFile>> DatabaseFile::inspect(Files& files, const std::string& directory,
                                                            const std::string& node_directory,
                                                            const CheckpointRecord& listed) {
  auto state = std::make_unique<State>(files, directory, node_directory);
  Status opened = state->open_recorded(listed.database);
  if (opened) return std::unique_ptr<DatabaseFile>(new DatabaseFile(std::move(state)));
  DQLITE_TRY_VALUE(const FoundRecords stored, state->records->load());
  const std::optional<FileState> found = state->diagnose(opened, stored);
  if (!found) return opened;
  // The older of two records, so that the log keeps all entries that the file may lack.
  const CheckpointRecord& record = stored.whole.empty() ? listed : stored.whole.front().record;
  if (found == FileState::kRecordLost) {
    const std::string cause =
        stored.damage.empty() ? "its checkpoint record in " + node_directory + " is missing or out of date"
                              : stored.damage;
    opened = {Code::kCorrupt,
              formatted("cannot tell which transactions {}/{} contains: {}", directory, record.name, cause)};
  }
  return unusable(files, directory, node_directory, record, *found, std::move(opened));
}

std::unique_ptr<DatabaseFile> DatabaseFile::unusable(Files& files, const std::string& directory,
                                                     const std::string& node_directory,
                                                     const CheckpointRecord& record, FileState found,
                                                     Status why) {
  std::unique_ptr<DatabaseFile> file = without_file(files, directory, node_directory, record.name);
  State& state = *file->state_;
  state.records.emplace(files, node_directory, record.database);
  state.record = record;
  state.end_copy(record.page_size, 0, PageSums());
  state.file_state = found;
  state.failure = std::move(why);
  return file;
}

// Returns nothing if the cause may pass: a lock of another program, or a lack of space or descriptors.
std::optional<FileState> DatabaseFile::State::diagnose(const Status& refusal, const FoundRecords& stored) {
  if (stored.whole.empty()) return FileState::kRecordLost;
  if (path.empty() || refusal.code() == Code::kFull || refusal.code() == Code::kUnsupported)
    return std::nullopt;
  if (refusal.code() == Code::kBusy) {
    // A connection in WAL mode holds SHARED as long as it is open.
    const Result<FileHeader> header = file != nullptr ? read_file_header(*file) : refusal;
    const bool uses_wal =
        header && header->write_version == kWalFormatVersion && lock->take_reserved(Clock::now());
    return uses_wal ? std::optional(FileState::kChanged) : std::nullopt;
  }
  if (files.is_forbidden(path)) return FileState::kForbidden;
  if (!stored.damage.empty()) return FileState::kRecordLost;  // the unreadable one may be the newer
  if (files.path_info(path).status().code() == Code::kNotFound) return FileState::kMissing;
  if (file == nullptr || refusal.code() == Code::kIo) return FileState::kUnreadable;
  return is_newer_than(stored.whole.back().record) ? FileState::kRecordLost : FileState::kChanged;
}

// True if the file has other pages than the record says, and the page sums show that this node wrote them.
bool DatabaseFile::State::is_newer_than(const CheckpointRecord& newest) {
  const Result<FileHeader> header = read_file_header(*file);
  if (!header || !header->is_sqlite || header->stamp == codec::stamp_of(newest.index)) return false;
  const auto count = static_cast<uint32_t>(header->file_size / header->page_size);
  const Result<PageSums> written = PageSums::load(files, records->sums_path(), count);
  if (count == 0 || !written || written->total() == newest.checksum) return false;
  const Result<PageSums> summed = sum_pages(header->page_size, count);
  return summed && summed->total() == written->total();
}

Result<std::string> DatabaseFile::move_aside() {
  return state_->move_aside();
}

Result<std::string> DatabaseFile::State::move_aside() {
  DQLITE_TRY_VALUE(const FoundRecords stored, records->load());
  if (stored.whole.empty()) return failure;
  // The log may have dropped the entries up to the newer of two records.
  record = stored.whole.back().record;
  slot = stored.whole.back().slot;
  failure = Status::ok();
  if (file_state == FileState::kChanged) DQLITE_TRY(open_file(record.name, false));
  DQLITE_TRY_VALUE(const bool had_copy, files.exists(records->copy_path()));
  // If the copy fails, as on a full disk, the pages come from another member.
  const bool is_copied = had_copy || (has_pages_of_record() && save_copy(true).is_ok());
  std::string aside;
  if (file_state == FileState::kUnreadable || holds_something(files, path)) {
    const Result<std::string> moved = vfs::move_aside(files, path, path + base::kChangedSuffix);
    if (!moved) return moved.status().in("cannot move the changed file " + path + " aside");
    aside = *moved;
  }
  lock.reset();
  if (is_copied) {
    DQLITE_TRY(open_recorded(record.database));
    return aside;
  }
  DQLITE_TRY(records->remove(other(slot)));
  // An open that rolls an interrupted replacement back would believe the page sums, and take zeros for the record.
  DQLITE_TRY(free_name(files, records->sums_path()));
  DQLITE_TRY(files.sync_directory(node_directory));
  DQLITE_TRY(open_file(record.name, true));
  // Best effort: the foreign file may belong to another user.
  if (!aside.empty()) (void)files.copy_owner(aside, path);
  found = {record.page_count == 0, record.page_size, record.page_count};
  file_state = record.page_count != 0 ? FileState::kAwaitingCopy : FileState::kInPlace;
  end_copy(record.page_size, 0, PageSums());
  DQLITE_TRY(sync_name());
  return aside;
}

// True if only the header's own bytes have changed, as by PRAGMA journal_mode=WAL. Then no other member is needed,
// whose file may have been changed in the same way.
bool DatabaseFile::State::has_pages_of_record() {
  if (file == nullptr || record.page_count == 0) return false;
  const Result<PageSums> summed = sum_pages(record.page_size, record.page_count);
  return summed && summed->total() == record.checksum;
}

// Takes the page sums from `changes`, which must have all pages of the record that are not zeros. The file then counts
// as one whose pages are corrupt, until they are repaired.
Status DatabaseFile::State::end_loss(const PageChanges& changes) {
  PageSums fetched;
  fetched.apply(record.page_count, changes);
  DQLITE_TRY(check_total(record, fetched.total()));
  DQLITE_TRY(fetched.save(files, records->sums_path()));
  end_copy(record.page_size, record.page_count, std::move(fetched));
  file_state = FileState::kInPlace;
  return Status::ok();
}

}  // namespace dqlite::vfs
