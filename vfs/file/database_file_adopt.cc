// A database file without a checkpoint record, and its first record, whether the file is new or adopted.
#include <array>
#include <mutex>

#include "codec/base/clock.h"
#include "codec/base/log/check_evidence.h"
#include "codec/big_endian.h"
#include "codec/checksum.h"
#include "codec/page.h"
#include "vfs/file/database_file_state.h"

namespace dqlite::vfs {
namespace {

Status cannot_take(const std::string& path, const std::string& why) {
  return {Code::kUnsupported, "cannot replace " + path + ": " + why};
}

}  // namespace

void DatabaseFile::close_unrecorded() {
  State& state = *state_;
  state.file_state = FileState::kNoFile;
  state.lock.reset();
  state.found = {};
  state.summed_at.reset();
  state.failure = Status::ok();
  const ExclusiveLock guard(state.reads);
  state.page_size = state.page_count = 0;
}

Status DatabaseFile::open_nameless() {
  State& state = *state_;
  const std::string path = state.node_directory + "/nameless";
  DQLITE_TRY_VALUE(std::shared_ptr<DataFile> opened, state.files.open_database(path, true));
  state.lock = std::make_unique<FileLock>(opened);
  // A locked file keeps its descriptor, which is all that is left of it.
  DQLITE_TRY(state.lock->take_reserved(Clock::now()));
  DQLITE_TRY(state.files.remove(path));
  const ExclusiveLock guard(state.reads);
  state.file = std::move(opened);
  state.file_state = FileState::kNameless;
  return Status::ok();
}

// A stock connection in WAL mode holds SHARED as long as it is open, and may have written since the file was opened.
Status DatabaseFile::lock_found() {
  State& state = *state_;
  Status locked = state.lock->take_exclusive(Clock::now() + kOpenTimeout);
  if (!locked && locked.code() != Code::kBusy) return locked;
  DQLITE_TRY_VALUE(const bool has_wal, state.wal_holds_something());
  if (locked && !has_wal) return state.read_found();
  return {Code::kBusy,
          "another program has " + state.path + " open; close the database in that program and try again"};
}

// Makes the corrections of `normalize_size` in memory.
Status DatabaseFile::read_found(const std::function<Status(uint32_t, Bytes)>& add) {
  State& state = *state_;
  const FoundFile& content = state.found;
  DQLITE_TRY_VALUE(const FileHeader header, read_file_header(*state.file));
  for (uint64_t number = 1; number <= content.page_count; number++) {
    if (number == lock_byte_page(content.page_size)) continue;
    Bytes page(content.page_size);
    DQLITE_TRY(state.file->read((number - 1) * page.size(), page));
    if (number == 1) {
      codec::make_canonical_page1(page);
      if (header.page_count == 0) codec::put_big_endian(&page[kPageCountOffset], content.page_count);
    }
    DQLITE_TRY(add(static_cast<uint32_t>(number), std::move(page)));
  }
  const Result<FileInfo> after = state.file->info();
  if (!after || after->size_bytes == header.file_size) return after.status();
  return {Code::kBusy, "another program is still writing " + state.path + "; try again when it has finished"};
}

// Makes the file a whole number of pages, and writes that number into a header whose own is not valid. A
// checkpoint's stamp makes the two change counters equal, and SQLite then believes the header. SQLite reads the
// same database before and after each of these writes, so they need no journal.
Status DatabaseFile::State::normalize_size() {
  if (found.empty) return Status::ok();
  DQLITE_TRY_VALUE(const FileHeader before, read_file_header(*file));
  if (before.page_count != 0 && before.file_size % found.page_size == 0) return Status::ok();
  DQLITE_TRY(lock->take_exclusive(Clock::now() + kOpenTimeout));
  const auto write_size = [this]() -> Status {
    // A stock connection in WAL mode may have changed the file until now.
    DQLITE_TRY(read_found());
    DQLITE_TRY_VALUE(const FileHeader header, read_file_header(*file));
    DQLITE_TRY(set_size(uint64_t{found.page_count} * found.page_size));
    if (header.page_count == 0) {
      std::array<uint8_t, 4> count{};
      codec::put_big_endian(count.data(), found.page_count);
      DQLITE_TRY(file->write(kPageCountOffset, count));
    }
    return file->sync();
  };
  const Status written = write_size();
  const Status released = lock->back_to_reserved();
  return written ? released : written;
}

// Writes the first record. An adopted file gets the header of a checkpoint before, protected by a journal:
// until the record is durable it is a plain file like any other, with the content that it had.
Status DatabaseFile::State::adopt(const CheckpointRecord& first) {
  if (file_state == FileState::kNoFile || (first.page_count == 0 && !found.empty))
    return {Code::kBusy, "another file has just appeared at " + path};
  if (record.database != 0 || first.database == 0 || (first.index == 0 && !found.empty) ||
      !codec::is_page_size(first.page_size) || first.page_count != found.page_count ||
      (!found.empty && first.page_size != found.page_size)) {
    return {Code::kInvalid, formatted("the first checkpoint record of {} (database {}, index {}) specifies "
                                      "{} pages of {} bytes, but the file has {} pages of {} bytes",
                                      path, first.database, first.index, first.page_count, first.page_size,
                                      found.page_count, found.page_size)};
  }
  if (file_state == FileState::kNameless) return write_first(first);
  DQLITE_TRY(reopen_if_deleted());
  // A stock connection in WAL mode holds SHARED as long as it is open, and never asks for RESERVED: so EXCLUSIVE.
  DQLITE_TRY(lock->take_exclusive(Clock::now() + kOpenTimeout));
  if (Status status = check_adopted(first); !status) {
    Status released = lock->back_to_reserved();
    return released ? status : released;
  }

  Status written = write_adoption(first);
  if (written.code() != Code::kFull || !failure.is_ok()) return written;

  // Page 1 is whole, so the file needs no journal until the next attempt.
  DQLITE_TRY(remove_journal());
  DQLITE_TRY(lock->back_to_reserved());
  return written;
}

Status DatabaseFile::State::write_adoption(const CheckpointRecord& first) {
  DQLITE_TRY(remove_empty_wal());
  if (first.page_count != 0) {
    JournalMark mark{first.database, 0, first.index, first.page_size, first.page_count, 1};
    uint64_t bytes = 0;
    DQLITE_TRY(write_journal(mark, {1}, bytes));
    Status stamped = write_page1(*file, path, codec::stamp_of(first.index), first.page_size);
    if (stamped.is_ok()) stamped = file->sync();
    if (!stamped.is_ok()) return failure = stamped;  // only the journal has a sound page 1
  }
  DQLITE_TRY(remove_journal());
  return write_first(first);
}

Status DatabaseFile::State::write_first(const CheckpointRecord& first) {
  records.emplace(files, node_directory, first.database);
  DQLITE_TRY(records->write(RecordSlot::kA, first));
  // A record in the other slot is from before plain SQLite wrote to the file. If its removal is lost, it is
  // found to be the older one.
  (void)records->remove(RecordSlot::kB);
  slot = RecordSlot::kA;
  record = first;
  change_state(FileState::kUnrecorded, FileState::kInPlace);
  reads.assume_writer();
  end_copy(first.page_size, first.page_count, sums);
  write_hints(nullptr);
  return lock->back_to_reserved();
}

// Creates the file again if it was deleted since it was found empty: nothing was lost but the name.
Status DatabaseFile::State::reopen_if_deleted() {
  if (!found.empty || is_at_path(*file)) return Status::ok();
  if (const Result<FileInfo> there = files.path_info(path); there && there->size_bytes != 0)
    return {Code::kBusy, "another file has just appeared at " + path};
  return open_file(path.substr(directory.size() + 1), true);
}

// Checks, under EXCLUSIVE, that the file is still what was found and summed up.
Status DatabaseFile::State::check_adopted(const CheckpointRecord& first) {
  DQLITE_TRY_VALUE(auto wal, wal_holds_something());
  DQLITE_TRY_VALUE(auto info, file->info());
  if (wal || info.size_bytes != uint64_t{found.page_count} * found.page_size ||
      (summed_at && !(*summed_at == info))) {
    return {Code::kBusy,
            "another program changed " + path +
                " while it was being imported; close the database in that program and try again"};
  }
  if (!summed_at) {
    DQLITE_TRY_VALUE(auto summed, sum_pages(first.page_size, first.page_count));
    end_copy(first.page_size, first.page_count, std::move(summed));
  }
  reads.assume_writer();
  if (uint64_t total = sums.total(); total != first.checksum) {
    return {
        Code::kInvalid,
        formatted("the first checkpoint record of {} has checksum {}, but the file's pages have checksum {}",
                  path, first.checksum, total)};
  }
  return Status::ok();
}

// Replaces a database file that has no page by a file that arrived: there is nothing to protect, and
// nothing to copy. A lost file may come back in the state of its record, which needs only steps 1 and 3. The steps:
//
//   1. the arrived file gets the form of a checkpoint's file and is synced; RESERVED is held on it
//   2. the new record is written beside the old one
//   3. the arrived file is renamed over the old one, and the directory is synced
//   4. the old record is deleted
//
// After a crash the header of the file tells which record is true, as after a checkpoint. There is no state
// in between, so no journal is needed.

Status DatabaseFile::take(const CheckpointRecord& next, const std::string& path, std::vector<uint64_t> hashes,
                          Deadline deadline, const std::function<void()>& before_copy) {
  State& state = *state_;
  if (!state.failure.is_ok()) return state.failure;
  const bool is_lost = state.file_state == FileState::kAwaitingCopy;
  const bool keeps_record = is_lost && next.index == state.record.index;
  if (!keeps_record) DQLITE_TRY(state.check_next(next));
  if (state.record.page_count != 0 && !is_lost) return cannot_take(state.path, "it is not empty");
  if (state.file->is_open_elsewhere()) return cannot_take(state.path, "it is open elsewhere");
  PageSums sums(std::move(hashes));
  DQLITE_TRY(state.check_total(keeps_record ? state.record : next, sums.total()));
  if (Status status = state.files.copy_owner(state.path, path); !status)
    return cannot_take(state.path, status.message());
  DQLITE_TRY_VALUE(auto arrived, state.files.open_database(path, false));
  auto arrived_lock = std::make_unique<FileLock>(arrived);
  DQLITE_TRY(arrived_lock->take_reserved(deadline));
  DQLITE_TRY(state.prepare(*arrived, path, next));
  DQLITE_TRY(state.lock->take_exclusive(deadline));
  DQLITE_TRY(state.exchange_paths(next, path, before_copy));
  {
    const ExclusiveLock guard(state.reads);
    state.file = std::move(arrived);
  }
  state.lock = std::move(arrived_lock);
  if (!keeps_record) state.moved_to(next);
  state.change_state(FileState::kAwaitingCopy, FileState::kInPlace);
  state.is_replacing = false;
  state.end_copy(next.page_size, next.page_count, std::move(sums));
  state.write_hints(nullptr);
  return Status::ok();
}

// Gives the arrived file the size and the stamp of a checkpoint's file.
Status DatabaseFile::State::prepare(DataFile& arrived, const std::string& arrived_path,
                                    const CheckpointRecord& next) {
  DQLITE_TRY(arrived.truncate(uint64_t{next.page_count} * next.page_size));
  Status stamped = write_page1(arrived, arrived_path, codec::stamp_of(next.index), next.page_size);
  return stamped ? arrived.sync() : stamped;
}

// Called with EXCLUSIVE on the old file. After a failure all is as it was, or the object has failed.
Status DatabaseFile::State::exchange_paths(const CheckpointRecord& next, const std::string& arrived_path,
                                           const std::function<void()>& before_copy) {
  const bool has_pages = record.page_count != 0 && file_state != FileState::kAwaitingCopy;
  Status done =
      DQLITE_CHECK_EVIDENCE(!has_pages && next.database == record.database && next.index >= record.index);
  if (done && next.index != record.index) done = records->write(other(slot), next);
  if (done && file->is_open_elsewhere()) done = cannot_take(path, "it has just been opened elsewhere");
  if (done) {
    before_copy();
    if (Status renamed = files.rename(arrived_path, path); !renamed)
      done = cannot_take(path, renamed.message());
  }
  if (!done) {
    Status undone = records->remove(other(slot));
    if (undone) undone = lock->back_to_reserved();
    return undone ? done : failure = undone;
  }
  return failure = sync_name();
}

}  // namespace dqlite::vfs
