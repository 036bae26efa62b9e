// Replaces a database file that has no page yet by a file that arrived: there is nothing to protect, and
// nothing to copy. The steps:
//
//   1. the arrived file gets the form of a checkpoint's file and is synced; RESERVED is held on it
//   2. the new record is written beside the old one
//   3. the arrived file is renamed over the old one, and the directory is synced
//   4. the old record is deleted
//
// After a crash the header of the file tells which record is true, as after a checkpoint. There is no state
// in between, so no journal is needed.
#include <mutex>

#include "codec/page.h"
#include "vfs/file/database_file_state.h"

namespace dqlite::vfs {
namespace {

Status cannot_take(const std::string& path, const std::string& why) {
  return {Code::kUnsupported, "cannot replace " + path + ": " + why};
}

}  // namespace

Status DatabaseFile::take(const CheckpointRecord& next, const std::string& path, std::vector<uint64_t> hashes,
                          Deadline deadline, const std::function<void()>& before_copy) {
  State& state = *state_;
  if (!state.failure) return state.failure;
  DQLITE_TRY(state.check_next(next));
  if (state.record.page_count != 0) return cannot_take(state.path, "it is not empty");
  if (state.file->is_open_elsewhere()) return cannot_take(state.path, "it is open elsewhere");
  PageSums sums(std::move(hashes));
  DQLITE_TRY(state.check_sums(next, sums));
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
  state.moved_to(next, std::move(sums), nullptr);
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
  Status done = records->write(other(slot), next);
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
  return failure = files.sync_directory(directory);
}

}  // namespace dqlite::vfs
