// Opens a database whose file was changed, replaced or deleted while no node ran. A node that is alone leaves the file
// as it is. On a node that can get the database from another member, the foreign file is renamed and never deleted:
//
//   1. if the foreign file still has the pages of the checkpoint, they are copied (database_file_path.cc)
//   2. its -wal, -shm and -journal are renamed, then the file, and the directory is synced
//   3. the copy gets the name of the database, or else an empty file does
//
// The checkpoint record does not change. So after a crash at any step, and until the pages have arrived, the next
// open finds again that the file is not the record's.
#include <algorithm>
#include <array>

#include "codec/base/clock.h"
#include "vfs/file/database_file_state.h"

namespace dqlite::vfs {
namespace {

// The database file comes last: a foreign journal must never lie beside the file that replaces it.
constexpr std::array<const char*, 4> kSuffixesToMove = {"-wal", "-shm", "-journal", ""};
constexpr uint8_t kWalFormatVersion = 2;

}  // namespace

Result<std::unique_ptr<DatabaseFile>> DatabaseFile::open_or_move_aside(Files& files,
                                                                       const std::string& directory,
                                                                       const std::string& node_directory,
                                                                       uint64_t database) {
  auto state = std::make_unique<State>(files, directory, node_directory);
  DQLITE_TRY(state->open_or_move_aside(database));
  return std::unique_ptr<DatabaseFile>(new DatabaseFile(std::move(state)));
}

Result<std::unique_ptr<DatabaseFile>> DatabaseFile::open_or_leave(Files& files, const std::string& directory,
                                                                  const std::string& node_directory,
                                                                  uint64_t database) {
  auto state = std::make_unique<State>(files, directory, node_directory);
  const Status opened = state->open_recorded(database);
  if (opened) return std::unique_ptr<DatabaseFile>(new DatabaseFile(std::move(state)));
  // A lock or a lack of permission or descriptors may not hinder the next attempt, or another process.
  if (state->path.empty() || opened.code() == Code::kBusy) return opened;
  if (opened.code() != Code::kIo && !state->is_foreign(opened)) return opened;
  const Result<FoundRecords> stored = state->records->load();
  if (!stored || stored->whole.empty()) return opened;
  state = std::make_unique<State>(files, directory, node_directory);
  state->records.emplace(files, node_directory, database);
  // The older of two records, so that the log keeps all entries that the file may lack.
  state->record = stored->whole.front().record;
  state->set_paths(state->record.name);
  state->end_copy(state->record.page_size, 0, PageSums());
  state->is_absent = true;
  state->failure = opened;
  return std::unique_ptr<DatabaseFile>(new DatabaseFile(std::move(state)));
}

bool DatabaseFile::is_absent() const {
  return state_->is_absent;
}

const std::string& DatabaseFile::aside_path() const {
  return state_->aside_path;
}

bool DatabaseFile::is_lost() const {
  return state_->is_lost;
}

bool DatabaseFile::was_lost() const {
  return state_->was_lost;
}

Status DatabaseFile::State::open_or_move_aside(uint64_t database) {
  Status opened = open_recorded(database);
  if (opened || path.empty() || !is_foreign(opened)) return opened;
  DQLITE_TRY_VALUE(const FoundRecords stored, records->load());
  if (stored.whole.empty() || !stored.damage.empty()) return opened;
  // The log may have dropped the entries up to the newer of two records.
  record = stored.whole.back().record;
  slot = stored.whole.back().slot;
  DQLITE_TRY_VALUE(const bool had_copy, files.exists(records->copy_path()));
  // If the copy fails, as on a full disk, the pages come from another member.
  const bool is_copied = had_copy || (has_pages_of_record() && save_copy(true).is_ok());
  if (Status status = move_aside(); !status)
    return status.in("cannot move the changed file " + path + " aside");
  lock.reset();
  if (is_copied) return open_recorded(database);
  DQLITE_TRY(records->remove(other(slot)));
  // An open that rolls an interrupted replacement back would believe the page sums, and take zeros for the record.
  DQLITE_TRY(files.remove(records->sums_path()));
  DQLITE_TRY(files.sync_directory(node_directory));
  DQLITE_TRY(open_file(record.name, true));
  // Best effort: the foreign file may belong to another user.
  if (!aside_path.empty()) (void)files.copy_owner(aside_path, path);
  found = {record.page_count == 0, record.page_size, record.page_count};
  is_lost = was_lost = record.page_count != 0;
  end_copy(record.page_size, 0, PageSums());
  return files.sync_directory(directory);
}

// True if the open was refused for what the file holds, or because it is missing. False if the file cannot be
// opened, or if another program is writing to it.
bool DatabaseFile::State::is_foreign(const Status& refusal) {
  if (file == nullptr) return files.path_info(path).status().code() == Code::kNotFound;
  if (refusal.code() != Code::kBusy)
    return refusal.code() == Code::kRefused || refusal.code() == Code::kCorrupt;
  // A connection in WAL mode holds SHARED as long as it is open.
  const Result<FileHeader> header = read_file_header(*file);
  return header && header->write_version == kWalFormatVersion && lock->take_reserved(Clock::now()).is_ok();
}

// True if only the header's own bytes have changed, as by PRAGMA journal_mode=WAL. Then no other member is needed,
// whose file may have been changed in the same way.
bool DatabaseFile::State::has_pages_of_record() {
  if (file == nullptr || record.page_count == 0) return false;
  const Result<PageSums> summed = sum_pages(record.page_size, record.page_count);
  return summed && summed->total() == record.checksum;
}

Status DatabaseFile::State::move_aside() {
  std::vector<std::string> present;
  for (const char* suffix : kSuffixesToMove) {
    const Result<FileInfo> info = files.path_info(path + suffix);
    if (!info && info.status().code() != Code::kNotFound) return info.status();
    // An empty file without a -wal or -journal holds nothing, and may be that of an earlier start.
    if (info && (*suffix != '\0' || info->size_bytes != 0 || !present.empty())) present.emplace_back(suffix);
  }
  if (present.empty()) return Status::ok();
  const auto is_taken = [this](const char* suffix) { return files.path_info(aside_path + suffix).is_ok(); };
  for (int number = 1; number == 1 || std::ranges::any_of(kSuffixesToMove, is_taken); number++)
    aside_path = path + ".changed-" + std::to_string(number);
  for (const std::string& suffix : present) DQLITE_TRY(files.rename_new(path + suffix, aside_path + suffix));
  return files.sync_directory(directory);
}

// Takes the page sums from `pages`, which must be all pages of the record. The file then counts as one whose pages
// are corrupt, until they are repaired.
Status DatabaseFile::State::end_loss(const std::vector<PageImage>& pages) {
  DQLITE_TRY(check_pages(record, pages));
  PageSums fetched;
  fetched.resize(record.page_count);
  for (const PageImage& page : pages) fetched.set(page.number, page.hash());
  DQLITE_TRY(check_sums(record, fetched));
  DQLITE_TRY(fetched.save(files, records->sums_path()));
  end_copy(record.page_size, record.page_count, std::move(fetched));
  is_lost = false;
  return Status::ok();
}

}  // namespace dqlite::vfs
