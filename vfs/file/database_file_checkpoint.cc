// Moves a database file to its next checkpoint, and repairs its pages.
#include <algorithm>
#include <mutex>
#include <new>
#include <utility>

#include "codec/base/clock.h"
#include "codec/checksum.h"
#include "codec/page.h"
#include "vfs/file/database_file_state.h"

namespace dqlite::vfs {
namespace {

// Returns the pages whose old content has to be kept: those that are overwritten, and page 1 for its stamp.
std::vector<uint32_t> pages_to_journal(const CheckpointRecord& base,
                                       const std::vector<uint32_t>& overwritten) {
  std::vector<uint32_t> numbers;
  if (base.page_count == 0) return numbers;
  numbers.push_back(1);
  for (uint32_t number : overwritten) {
    if (number > 1 && number <= base.page_count) numbers.push_back(number);
  }
  return numbers;
}

// Returns the pages whose content is undefined during the copy, ascending.
std::vector<uint32_t> pages_in_motion(const CheckpointRecord& base, const CheckpointRecord& next,
                                      std::vector<uint32_t> overwritten) {
  for (uint64_t number = uint64_t{next.page_count} + 1; number <= base.page_count; number++) {
    overwritten.push_back(static_cast<uint32_t>(number));
  }
  return overwritten;
}

Status wrong_replacement(uint32_t page_number, const std::string& path) {
  return {Code::kInvalid,
          formatted("cannot repair page {} of {}: the replacement does not match the last checkpoint",
                    page_number, path)};
}

// `pages` must outlive the result.
PageChanges changes_of(const std::vector<PageImage>& pages, uint32_t page_size) {
  PageChanges changes;
  changes.numbers.reserve(pages.size());
  changes.hashes.reserve(pages.size());
  for (const PageImage& page : pages) {
    if (page.number != lock_byte_page(page_size)) changes.add(page.number, page.hash());
  }

  changes.source = [position = pages.begin()](uint32_t number, std::span<uint8_t> out) mutable {
    while (position->number != number) ++position;
    return position->read(out);
  };
  return changes;
}

}  // namespace

Result<CheckpointCost> DatabaseFile::checkpoint(const CheckpointRecord& next,
                                                const std::vector<PageImage>& pages, Deadline deadline,
                                                const std::function<void()>& before_copy) {
  State& state = *state_;
  if (!state.failure.is_ok()) return state.failure;
  DQLITE_TRY(state.check_next(next));
  DQLITE_TRY(state.check_pages(next, pages));
  return apply(next, changes_of(pages, next.page_size), deadline, before_copy);
}

Result<CheckpointCost> DatabaseFile::replace(const CheckpointRecord& next, const PageSource& source,
                                             Deadline deadline, const std::function<void()>& before_copy) {
  State& state = *state_;
  if (!state.failure.is_ok()) return state.failure;
  DQLITE_TRY(state.check_next(next));
  DQLITE_TRY_VALUE(const PageChanges changes, state.compare_all(next, source));
  return apply(next, changes, deadline, before_copy);
}

Status DatabaseFile::State::check_next(const CheckpointRecord& next) const {
  if (record.database == 0)
    return {Code::kInvalid, "cannot checkpoint " + path + ": it has no checkpoint record yet"};
  if (next.database != record.database || next.name != record.name || next.index <= record.index) {
    return {
        Code::kInvalid,
        formatted(
            "a checkpoint of {} (database {} at index {}) cannot advance to database {}, \"{}\", at index {}",
            path, record.database, record.index, next.database, next.name, next.index)};
  }
  if (!codec::is_page_size(next.page_size) ||
      (record.page_count != 0 && next.page_size != record.page_size)) {
    return {Code::kInvalid, formatted("a checkpoint of {} cannot change the page size from {} to {}", path,
                                      record.page_size, next.page_size)};
  }
  return Status::ok();
}

Status DatabaseFile::State::check_pages(const CheckpointRecord& next,
                                        const std::vector<PageImage>& pages) const {
  uint32_t last = 0;
  for (const PageImage& page : pages) {
    if (page.number <= last || page.number > next.page_count ||
        (!page.is_zeros() && page.size() != next.page_size)) {
      return {Code::kInvalid, formatted("page {} of a checkpoint of {} to {} pages is out of order, out of "
                                        "range or not {} bytes long (the one before it is {})",
                                        page.number, path, next.page_count, next.page_size, last)};
    }
    last = page.number;
  }
  if (record.page_count == 0 && next.page_count != 0 && (pages.empty() || pages.front().number != 1)) {
    return {Code::kInvalid, "the first checkpoint of " + path + " does not include page 1"};
  }
  return Status::ok();
}

uint64_t DatabaseFile::expected_hash(uint32_t page_number) const {
  const SharedLock guard(state_->reads);
  return page_number == 0 ? 0 : state_->sums.of(page_number);
}

void DatabaseFile::expected_hashes(uint32_t first_page, std::span<uint64_t> out) const {
  const SharedLock guard(state_->reads);
  state_->sums.copy_to(first_page, out);
}

Status DatabaseFile::repair(const std::vector<PageImage>& pages) {
  const CheckpointRecord& record = state_->record;
  for (const PageImage& page : pages) {
    if (!page.is_zeros() && page.size() != record.page_size) return wrong_replacement(page.number, path());
  }
  return repair(changes_of(pages, record.page_size));
}

Status DatabaseFile::repair(const PageChanges& changes) {
  State& state = *state_;
  if (!state.failure.is_ok()) return state.failure;

  const CheckpointRecord& record = state.record;
  const bool is_lost = state.file_state == FileState::kAwaitingCopy;
  for (size_t i = 0; i < changes.numbers.size(); i++) {
    const uint32_t number = changes.numbers[i];
    const bool is_in_range = number >= 1 && number <= record.page_count;
    if (!is_in_range || (!is_lost && changes.hashes[i] != expected_hash(number)))
      return wrong_replacement(number, state.path);
  }
  if (is_lost) DQLITE_TRY(state.end_loss(changes));

  DQLITE_TRY(state.begin_repair());
  Bytes bytes(record.page_size);
  for (size_t i = 0; i < changes.numbers.size(); i++) {
    const uint32_t number = changes.numbers[i];
    DQLITE_TRY(state.read_new_page(changes, i, bytes));
    if (number == 1) codec::stamp_page1(bytes, codec::stamp_of(record.index));
    DQLITE_TRY(state.file->write(uint64_t{number - 1} * record.page_size, bytes));
  }
  Status status = state.file->sync();
  // After a failed sync nobody knows what the disk holds, whatever the kernel's cache returns [A12].
  if (!status) return state.failure = status;
  state.is_replacing = false;
  auto info = state.file->info();
  if (info) (void)state.records->write_end(state.slot, record, *info);
  return Status::ok();
}

Status DatabaseFile::begin_replacing() {
  State& state = *state_;
  if (!state.failure.is_ok()) return state.failure;
  DQLITE_TRY(state.begin_repair());
  state.is_replacing = true;
  return state.set_size(uint64_t{state.record.page_count} * state.record.page_size);
}

// Sets the repair mark. It makes the next open believe the page sums, so these are synced first; a repair
// does not change them.
Status DatabaseFile::State::begin_repair() {
  auto table = files.open(records->sums_path(), false);
  if (failure_class(table.status().code()) == FailureClass::kCaller) {  // it is missing or forbidden
    reads.assume_writer();
    DQLITE_TRY(sums.save(files, records->sums_path()));
    table = files.open(records->sums_path(), false);
  }
  DQLITE_TRY(table);
  DQLITE_TRY((*table)->sync());
  return records->mark_repair(slot, record);
}

// Compares the bytes and not the page sums: a page that is corrupt here is replaced as well.
Result<PageChanges> DatabaseFile::State::compare_all(const CheckpointRecord& next, const PageSource& source) {
  PageChanges changed{.source = source};
  reads.assume_writer();
  const uint32_t lock_page = lock_byte_page(next.page_size);
  Bytes theirs(next.page_size), ours(next.page_size);
  for (uint64_t i = 1; i <= next.page_count; i++) {
    const uint32_t number = static_cast<uint32_t>(i);
    if (number == lock_page) continue;
    DQLITE_TRY(source(number, theirs));
    const uint64_t hash = codec::page_hash(number, theirs);
    size_t size = 0;
    if (number <= record.page_count) {
      auto got = file->read((i - 1) * next.page_size, ours);
      if (!got && got.status().code() != Code::kIo) return got.status();
      size = got ? *got : 0;  // a page that cannot be read is written anew
      if (number == 1) codec::make_canonical_page1(ours);
    }
    if (size != ours.size() || ours != theirs || hash != sums.of(number)) changed.add(number, hash);
  }
  return changed;
}

// Compares the checksum that the caller expects with the sum of all pages: a page that was left out is found
// here, before anything is written.
Status DatabaseFile::State::check_total(const CheckpointRecord& next, uint64_t total) const {
  if (total != next.checksum) {
    return {Code::kCorrupt, formatted("checksum mismatch: the pages for the checkpoint of {} at index {} "
                                      "have checksum {}, expected {}; nothing was written",
                                      path, next.index, total, next.checksum)};
  }
  return Status::ok();
}

// Once the file is written, nothing may fail for lack of memory. The table is copied outside the lock of the readers.
void DatabaseFile::State::reserve_sums(uint32_t next_page_count) {
  PageSums larger;
  {
    const SharedLock guard(reads);
    if (sums.has_room_for(next_page_count)) return;
    larger = sums.with_room_for(next_page_count);
  }
  const ExclusiveLock guard(reads);
  std::swap(sums, larger);
}

Result<CheckpointCost> DatabaseFile::apply(const CheckpointRecord& next, const PageChanges& changes,
                                           Deadline deadline, const std::function<void()>& before_copy) {
  State& state = *state_;
  if (!state.failure.is_ok()) return state.failure;
  DQLITE_TRY(state.check_next(next));
  state.reserve_sums(next.page_count);
  state.reads.assume_writer();
  DQLITE_TRY(state.check_total(next, state.sums.total_after(next.page_count, changes)));
  DQLITE_TRY(state.check_page1());
  DQLITE_TRY(state.check_beside());

  DQLITE_TRY(state.lock->take_exclusive(deadline));
  NewPages pages{changes, before_copy};
  CheckpointCost cost;
  try {
    DQLITE_TRY(state.carry_out(next, pages, cost));
  } catch (const std::bad_alloc&) {
    return state.give_up({Code::kIo, "out of memory"});
  }
  if (Status status = state.lock->back_to_reserved(); !status.is_ok()) {
    state.failure = status;
    return status;
  }

  try {
    state.check_for_damage(changes.numbers);
  } catch (const std::bad_alloc&) {
    // Whoever reads a damaged page finds it, too.
  }
  return cost;
}

// Tells the corruption watcher if another program wrote over the file or truncated it during the copy, which has
// given the file its stamp and size again. A truncation shows in the last page that was not `written`.
void DatabaseFile::State::check_for_damage(const std::vector<uint32_t>& written) {
  (void)check_page1();
  uint32_t last = record.page_count;
  reads.assume_writer();
  // A longer run of zeros is not searched, so that the time does not depend on the size of the file.
  constexpr uint64_t kMaxZeroPages = 4096;
  const uint64_t lowest = last - std::min<uint64_t>(last, written.size() + kMaxZeroPages);
  while (last > lowest && (sums.of(last) == 0 || std::ranges::binary_search(written, last))) last--;
  if (last <= 1) return;
  Bytes page(record.page_size);
  (void)read(last, page);
}

// Page 1 changes with every checkpoint, for its stamp, and tells stock SQLite what the file is. If it cannot
// be read, it must be repaired first, while the file is whole.
Status DatabaseFile::State::check_page1() {
  if (record.page_count == 0) return Status::ok();
  Bytes page1(record.page_size);
  const Status read_page = read(1, page1);
  return read_page.code() == Code::kIo ? read_page : Status::ok();
}

// A journal or WAL of another program must not be overwritten, and stock SQLite would read the file through
// it.
Status DatabaseFile::State::check_beside() {
  DQLITE_TRY_VALUE(auto journal, inspect_journal(files, journal_path));
  DQLITE_TRY_VALUE(auto has_wal, wal_holds_something());
  if (journal.state != JournalState::kForeign && !has_wal) return Status::ok();
  return {Code::kBusy, (has_wal ? wal_path : journal_path) +
                           " does not belong to this node, and SQLite would apply it to " + path +
                           "; checkpoints are blocked until you move it away"};
}

// Called with EXCLUSIVE held. A failure is undone, and the file stays as it was, if no page was overwritten
// yet, or if the reason is a lack of disk space or memory, or the source of the pages.
Status DatabaseFile::State::carry_out(const CheckpointRecord& next, NewPages& pages, CheckpointCost& cost) {
  const std::vector<uint32_t> journalled = pages_to_journal(record, pages.changes.numbers);
  JournalMark mark;
  mark.database = record.database;
  mark.base_index = record.index;
  mark.next_index = next.index;
  mark.page_size = record.page_count != 0 ? record.page_size : next.page_size;
  mark.base_page_count = record.page_count;
  mark.record_count = static_cast<uint32_t>(journalled.size());

  bool copied = false;
  Status done;
  try {
    done = write_journal(mark, journalled, cost.bytes);
    if (done) done = records->write(other(slot), next);
    // The syncs took a while, and the copy would hide what another program did meanwhile.
    if (done && !is_replacing) done = check_kept();
    if (done) {
      pages.before_copy();
      begin_copy(pages_in_motion(record, next, pages.changes.numbers));
      copied = true;
      done = copy_pages(next, pages, cost);
    }
  } catch (const std::bad_alloc&) {
    done = Status(Code::kFull, "out of memory");
  }
  if (!done && (!copied || done.code() == Code::kFull || pages.source_failed)) {
    if (Status undone = undo(mark, copied); undone) return done;
  }
  if (done) done = remove_journal();
  if (done && next.page_count < record.page_count) done = shrink_to(next);
  if (!done) return give_up(done);
  moved_to(next);
  end_copy(pages.changes);
  write_hints(&pages.changes.numbers);
  return Status::ok();
}

// Keeps EXCLUSIVE, so that nobody reads a mixture of old and new pages. It ends with this object, and the
// next reader finds the journal.
Status DatabaseFile::State::give_up(const Status& reason) {
  failure = reason;
  const ExclusiveLock guard(reads);
  copy_failure = reason;
  return reason;
}

// Called when the file is at `next`, whose record is beside the old one.
void DatabaseFile::State::moved_to(const CheckpointRecord& next) {
  const RecordSlot old_slot = slot;
  slot = other(slot);
  record = next;
  is_replacing = false;
  if (file_state != FileState::kNameless) file_state = FileState::kInPlace;
  found = {next.page_count == 0, next.page_size, next.page_count};
  // If the removal is lost, the stamp shows that this record is old, and the next checkpoint overwrites it.
  (void)records->remove(old_slot);
}

Status DatabaseFile::State::write_journal(const JournalMark& mark, const std::vector<uint32_t>& page_numbers,
                                          uint64_t& bytes) {
  DQLITE_TRY_VALUE(auto journal, JournalWriter::create(files, journal_path, mark));
  if (path.rfind('/') > directory.size()) open_journal = journal.file();
  const size_t pages_in_run = std::max<size_t>(1, kRunBytes / mark.page_size);
  Bytes run(std::min(pages_in_run, std::max<size_t>(1, page_numbers.size())) * mark.page_size);
  for (size_t i = 0; i < page_numbers.size();) {
    size_t count = 1;
    while (count < pages_in_run && i + count < page_numbers.size() &&
           page_numbers[i + count] == page_numbers[i] + count) {
      count++;
    }
    std::span<uint8_t> old = std::span(run).first(count * mark.page_size);
    const uint64_t offset = uint64_t{page_numbers[i] - 1} * mark.page_size;
    DQLITE_TRY_VALUE(auto got, read_old(offset, old, mark.page_size));
    if (got != old.size()) {
      return {Code::kCorrupt, formatted("{} is truncated: it ends at byte {}, expected {}", path,
                                        offset + got, uint64_t{mark.base_page_count} * mark.page_size)};
    }
    for (size_t k = 0; k < count; k++) {
      DQLITE_TRY(journal.add(page_numbers[i + k], old.subspan(k * mark.page_size, mark.page_size)));
    }
    i += count;
  }
  DQLITE_TRY(journal.finish());
  bytes += journal.size_bytes();
  // The journal must be found after a power loss before the first page is overwritten [B12].
  return sync_name();
}

// Returns zeros for a page that cannot be read. Where they are put back, the page is as corrupt as before;
// where the checkpoint overwrites it, it is healed.
Result<size_t> DatabaseFile::State::read_old(uint64_t offset, std::span<uint8_t> out, size_t size) {
  auto got = file->read(offset, out);
  if (got.status().code() != Code::kIo) return got;
  if (out.size() == size) {
    std::fill(out.begin(), out.end(), uint8_t{0});
    return size;
  }
  size_t total = 0;
  for (size_t done = 0; done < out.size() && total == done; done += size) {
    auto page = read_old(offset + done, out.subspan(done, size), size);
    if (!page) return page;
    total += *page;
  }
  return total;
}

// Writes the pages and the stamp in place, adjacent pages in one call. Synced on return.
Status DatabaseFile::State::copy_pages(const CheckpointRecord& next, NewPages& pages, CheckpointCost& cost) {
  const std::vector<uint32_t>& numbers = pages.changes.numbers;
  const size_t size = next.page_size;
  const uint32_t stamp = codec::stamp_of(next.index);
  const size_t pages_in_run = kRunBytes / size;
  Bytes buffer(std::min(pages_in_run, std::max<size_t>(1, numbers.size())) * size);
  for (size_t i = 0; i < numbers.size();) {
    const uint32_t first = numbers[i];
    size_t count = 0;
    while (count < pages_in_run && i + count < numbers.size() && numbers[i + count] == first + count) {
      std::span<uint8_t> page = std::span(buffer).subspan(count * size, size);
      Status given = read_new_page(pages.changes, i + count, page);
      pages.source_failed = !given.is_ok();
      if (pages.source_failed) return given;
      if (numbers[i + count] == 1) codec::stamp_page1(page, stamp);
      count++;
    }
    if (Status status = file->write(uint64_t{first - 1} * size, ByteView(buffer).first(count * size));
        !status) {
      return status;
    }
    cost.pages += static_cast<uint32_t>(count);
    if ((cost.bytes + count * size) / DataFile::kWriteBackBytes != cost.bytes / DataFile::kWriteBackBytes) {
      file->begin_write_back();
    }
    cost.bytes += count * size;
    i += count;
  }
  if (next.page_count != 0 && (numbers.empty() || numbers.front() != 1)) {
    // kCorrupt: another program has just truncated the file. Its pages are corrupt then, and can be repaired.
    Status stamped = write_page1(*file, path, stamp, next.page_size);
    if (!stamped && stamped.code() != Code::kCorrupt) return stamped;
    cost.pages++;
    cost.bytes += size;
  }
  DQLITE_TRY(set_size(std::max(pages_bytes(record), pages_bytes(next))));
  return file->sync();
}

// The removal of the journal must be durable, because a rollback could not restore the truncated pages. The old record
// must still exist, because it tells a recovery how long the file may be.
Status DatabaseFile::State::shrink_to(const CheckpointRecord& next) {
  DQLITE_TRY(set_size(pages_bytes(next)));
  return file->sync();
}

Status DatabaseFile::State::read_new_page(const PageChanges& changes, size_t position,
                                          std::span<uint8_t> out) const {
  const uint32_t number = changes.numbers[position];
  DQLITE_TRY(changes.source(number, out));
  if (codec::page_hash(number, out) == changes.hashes[position]) return Status::ok();
  return {Code::kCorrupt, formatted("page {} for {} changed while it was being copied", number, path)};
}

Status DatabaseFile::State::write_page1(DataFile& target, const std::string& name, uint32_t stamp,
                                        uint32_t size) {
  Bytes page(size);
  DQLITE_TRY_VALUE(auto got, target.read(0, page));
  if (got != page.size())
    return {Code::kCorrupt, name + " is truncated: it ends at byte " + std::to_string(got) + ", in page 1"};
  codec::make_canonical_page1(page);
  codec::stamp_page1(page, stamp);
  return target.write(0, page);
}

Status DatabaseFile::State::set_size(uint64_t size) {
  DQLITE_TRY_VALUE(auto info, file->info());
  return info.size_bytes == size ? Status::ok() : file->truncate(size);
}

// A journal whose subdirectory was renamed meanwhile is emptied, or it would undo the checkpoint under the new name.
Status DatabaseFile::State::remove_journal() {
  const std::shared_ptr<DataFile> journal = std::exchange(open_journal, nullptr);
  const Status removed = files.remove(journal_path);
  if (journal != nullptr && (removed.code() == Code::kRefused || !is_at_path(*file))) {
    DQLITE_TRY(journal->truncate(0));
    const Status synced = journal->sync();
    const Result<FileInfo> info = journal->info();
    return info && info->is_deleted ? Status::ok() : synced;
  }
  DQLITE_TRY(removed);
  return sync_name();
}

// Restores the last checkpoint. The journal goes last: until then it leads there, too.
Status DatabaseFile::State::undo(const JournalMark& mark, bool copied) {
  if (copied) DQLITE_TRY(roll_back(files, journal_path, mark, *file));
  DQLITE_TRY(records->remove(other(slot)));
  DQLITE_TRY(remove_journal());
  begin_copy({});
  write_hints(nullptr);
  return lock->back_to_reserved();
}

// Writes what spares the next open from reading the whole file: the hint in the record, and the page sums.
// Nothing else needs them, so a failure here does not fail the checkpoint.
void DatabaseFile::State::write_hints(const std::vector<uint32_t>* changed) {
  reads.assume_writer();
  Status written = changed != nullptr ? sums.save_changed(files, records->sums_path(), *changed)
                                      : sums.save(files, records->sums_path());
  auto info = file->info();
  if (written && info) (void)records->write_end(slot, record, *info);
}

}  // namespace dqlite::vfs
