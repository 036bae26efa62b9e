#include "vfs/database/database.h"

#include <algorithm>
#include <new>

#include "codec/checksum.h"

namespace dqlite::vfs {
namespace {

CommitMark mark_of(const CheckpointRecord& record, uint64_t sequence) {
  return {sequence, record.index, record.term, record.page_count, record.checksum};
}

}  // namespace

Database::Database(std::string name, std::unique_ptr<DatabaseFile> file, const TransactionLimits& limits,
                   const LockTimings& timings, Checks& checks)
    : name_(std::move(name)),
      limits_(limits),
      versions_(std::move(file)),
      write_lock_(timings, checks),
      file_watcher_(versions_, [this] {
        MutexLock lock(mutex_);
        readers_.retire_observer();  // guests have the deleted file open [G39]
      }) {
  // Sequences begin at 1, with everything in the file: so frame number 1 of a connection means "all is in the
  // file".
  wal_.reset(mark_of(versions_.file().record(), 1));
  changed();
}

uint64_t Database::id() {
  MutexLock lock(mutex_);
  return versions_.current()->record().database;
}

DatabaseView Database::view(const CommitMark& mark) const {
  DatabaseView view;
  view.epoch = epoch_;
  view.mark = mark;
  view.committed = wal_.newest().sequence;
  view.backfill = wal_.checkpointed();
  view.file = versions_.current();
  view.file_page_count = view.file->record().page_count;
  view.database = view.file->record().database;
  view.page_size = view.file->record().page_size;
  return view;
}

DatabaseView Database::committed() {
  MutexLock lock(mutex_);
  return view(wal_.newest());
}

DatabaseView Database::committed_changes(std::vector<PageImage>& changes) {
  MutexLock lock(mutex_);
  changes = wal_.changes_until(wal_.newest());
  return view(wal_.newest());
}

Result<SharedPage> Database::newest_page(uint32_t page_number) {
  return page_at(&MemoryWal::newest, page_number);
}

Result<SharedPage> Database::tip_page(uint32_t page_number) {
  // A follower's transaction is encoded against these pages, and a file that is lost reads as zeros.
  if (Status served = availability(); !served) return Status(Code::kNotCommitted, served.message());
  return page_at(&MemoryWal::tip, page_number);
}

Result<SharedPage> Database::page_at(const CommitMark& (MemoryWal::*mark)() const, uint32_t page_number) {
  PinnedVersion version;
  MemoryWal::Found found;
  {
    MutexLock lock(mutex_);
    found = wal_.find(page_number, (wal_.*mark)());
    version = versions_.current();
  }
  if (found.place != MemoryWal::Place::kFile) return found.page.load();
  auto page = std::make_shared<Bytes>(version->record().page_size);
  // No checkpoint changes the page meanwhile: it has no frame, and gets none while the caller has the
  // write turn or is the applier. Other callers may read a newer page: a connection that opens needs only the
  // header, and `find_page` compares the hash.
  if (Status status = versions_.read(*version, page_number, *page); !status) return status;
  return SharedPage(std::move(page));
}

Result<Bytes> Database::find_page(uint32_t page_number, uint64_t hash) {
  Result<SharedPage> newest = newest_page(page_number);
  if (newest && *newest != nullptr && codec::page_hash(page_number, **newest) == hash) return Bytes(**newest);
  const PinnedVersion version = versions_.current();
  Bytes page(version->record().page_size);
  Status read = versions_.file().read(page_number, page);
  if (read && codec::page_hash(page_number, page) == hash) return page;
  return Status(Code::kNotFound,
                "page " + std::to_string(page_number) + " of " + name_ + " has another content here by now");
}

Status Database::check_page(uint32_t page_number) {
  MutexLock work(file_watcher_.file_mutex());
  DatabaseFile& file = versions_.file();
  // Whatever is read after a failure may come from the kernel's cache, and not from the disk.
  if (!file.failure()) return {Code::kPoisoned, file.failure().message()};
  if (Status placed = file_watcher_.check_now(); placed.code() == Code::kCorrupt) return placed;
  Bytes page(file.record().page_size);
  return file.read(page_number, page);
}

Status Database::repair(const std::vector<PageImage>& pages) {
  MutexLock work(file_watcher_.file_mutex());
  if (Status placed = file_watcher_.check_now(); placed.code() == Code::kCorrupt) return placed;
  return versions_.file().repair(pages);
}

Status Database::create(uint64_t id, uint32_t page_size, uint64_t index, uint64_t term) {
  MutexLock work(file_watcher_.file_mutex());
  CheckpointRecord record{id, name_, page_size, 0, index, term, 0};
  if (Status status = versions_.file().establish(record); !status) return status;
  MutexLock lock(mutex_);
  versions_.record_changed();
  wal_.reset(mark_of(record, wal_.newest().sequence));
  changed();
  return Status::ok();
}

Status Database::adopt(uint64_t id, uint64_t term) {
  MutexLock work(file_watcher_.file_mutex());
  const FoundFile& found = versions_.file().found();
  Result<uint64_t> checksum = versions_.file().compute_checksum();
  if (!checksum) return checksum.status();
  CheckpointRecord record{id, name_, found.page_size, found.page_count, id, term, *checksum};
  if (Status status = versions_.file().establish(record); !status) return status;
  MutexLock lock(mutex_);
  readers_.retire_observer();
  versions_.record_changed();
  epoch_++;
  wal_.reset(mark_of(record, wal_.newest().sequence));
  changed();
  return Status::ok();
}

void Database::publish(const std::vector<PageImage>& frames, const CommitMark& mark) {
  MutexLock lock(mutex_);
  append(frames, mark);
  changed();
  readers_.prune();
}

void Database::append(const std::vector<PageImage>& frames, const CommitMark& mark) {
  try {
    wal_.append(frames, mark);
  } catch (const std::bad_alloc&) {
    epoch_++;  // it may have forgotten when a page was changed last, on which `changes_since` relies
    throw;
  }
}

Status Database::replace(const CheckpointRecord& record, const DatabaseFile::PageSource& source,
                         std::chrono::steady_clock::time_point deadline) {
  MutexLock work(file_watcher_.file_mutex());
  if (Status placed = file_watcher_.check_now(); placed.code() == Code::kRefused)
    return {Code::kBusy, placed.message()};
  if (file_watcher_.is_overwritten() || versions_.file().is_lost()) {
    if (Status status = versions_.file().begin_replacing(); !status) return status;
  }
  Result<CheckpointCost> cost = versions_.replace(record, source, deadline);
  if (!cost) return cost.status();
  replaced_by(record);
  return Status::ok();
}

Status Database::take(const CheckpointRecord& record, const std::string& path, std::vector<uint64_t> hashes,
                      std::chrono::steady_clock::time_point deadline) {
  MutexLock work(file_watcher_.file_mutex());
  if (Status placed = file_watcher_.check_now(); placed.code() == Code::kRefused)
    return {Code::kBusy, placed.message()};
  if (Status taken = versions_.take(record, path, std::move(hashes), deadline); !taken) return taken;
  replaced_by(record);
  return Status::ok();
}

Status Database::replace_state(const CheckpointRecord& record, const std::vector<PageImage>& pages,
                               std::chrono::steady_clock::time_point deadline) {
  MutexLock work(file_watcher_.file_mutex());
  if (Status placed = file_watcher_.check_now(); placed.code() == Code::kRefused)
    return {Code::kBusy, placed.message()};
  DatabaseFile& file = versions_.file();
  if (file_watcher_.is_overwritten() || file.is_lost()) {
    if (Status status = file.begin_replacing(); !status) return status;
  }
  if (record.index != file.record().index) {
    Result<CheckpointCost> cost = versions_.replace_pages(record, pages, deadline);
    if (!cost) return cost.status();
  } else if (!pages.empty()) {  // else only the frames in memory were wrong
    if (Status status = file.repair(pages); !status) return status;
  }
  replaced_by(record);
  (void)file_watcher_.check_now();  // so that commits need not wait for the next look
  return Status::ok();
}

// Changes file version and mark in one step: nobody may see the new file with the old mark.
void Database::replaced_by(const CheckpointRecord& record) {
  MutexLock lock(mutex_);
  readers_.retire_observer();
  versions_.record_changed();
  epoch_++;
  wal_.reset(mark_of(record, wal_.tip().sequence + 1));
  readers_.copy_replaced();
  changed();
  readers_.release_frames();
  is_quarantined_ = false;
  quarantine_reason_.clear();
  skipped_entry_ = 0;
}

void Database::quarantine(const std::string& reason) {
  MutexLock lock(mutex_);
  if (is_quarantined_) return;
  quarantine_reason_ = reason;
  is_quarantined_ = true;
  tell_observer();
}

Status Database::availability() {
  if (!is_quarantined_.load(std::memory_order_acquire)) return Status::ok();
  MutexLock lock(mutex_);
  if (!is_quarantined_) return Status::ok();
  return {Code::kCorrupt, name_ +
                              " is not served by this node until it has got it anew from another member: " +
                              quarantine_reason_};
}

uint64_t Database::skipped_entry() {
  MutexLock lock(mutex_);
  return skipped_entry_;
}

void Database::skip_entry(uint64_t index) {
  MutexLock lock(mutex_);
  skipped_entry_ = index;
}

}  // namespace dqlite::vfs
