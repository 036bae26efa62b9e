// Keeps a database file under its name. People and frameworks delete the file, or move another one over it,
// while the node runs. The descriptor keeps working then, but all that was written through it ends with the
// process.
//
//   dqlite-node/db-<id>.file        a copy of the database as of its checkpoint, on its way back to the name;
//                                   stays here while another file has that
//   dqlite-node/db-<id>.file.new    the copy while it is written; ignored
//
// The copy is synced, renamed to db-<id>.file, and then renamed to the name of the database, which must be
// free; directories are synced after each step. A start that finds such a copy and no database file does the
// last step.
#include <algorithm>
#include <mutex>

#include "codec/base/clock.h"
#include "codec/page.h"
#include "vfs/file/database_file_state.h"

namespace dqlite::vfs {
namespace {

// `cp` and editors write into the file itself, whatever locks are held. A valid header with another stamp is
// the work of a program: corrupt bytes do not make one.
bool is_overwritten(const FileHeader& header, uint64_t size, uint32_t stamp) {
  const bool is_other = header.is_sqlite && header.stamp == header.stamp_twin && header.stamp != stamp;
  return size != 0 && (header.file_size < size || is_other);
}

}  // namespace

bool DatabaseFile::has_path() {
  State& state = *state_;
  std::shared_ptr<DataFile> file;
  uint64_t size = 0;
  uint32_t stamp = 0;
  {
    const SharedLock guard(state.reads);
    if (!state.copying.empty()) return true;  // the checkpoint checks that itself
    file = state.file;
    size = uint64_t{state.page_count} * state.page_size;
    stamp = state.header_stamp;
  }
  if (!state.is_at_path(*file)) return false;
  const Result<FileHeader> header = read_file_header(*file);
  return !header || !is_overwritten(*header, size, stamp);
}

FileState DatabaseFile::State::locate_name() const {
  std::shared_ptr<DataFile> opened;
  {
    const SharedLock guard(reads);
    opened = file;
  }
  if (is_at_path(*opened)) return FileState::kInPlace;
  const Result<FileInfo> there = files.path_info(path);
  return there && there->size_bytes != 0 ? FileState::kReplaced : FileState::kUnlinked;
}

// Deleting a damaged file or its placeholder must not drop the database, so such a file keeps its state.
FileState DatabaseFile::locate() const {
  const FileState known = state();
  if (known != FileState::kInPlace && known != FileState::kUnrecorded) return known;
  const FileState located = state_->locate_name();
  return located == FileState::kInPlace ? known : located;
}

Status DatabaseFile::check_path() {
  const State& state = *state_;
  const FileState located = state.locate_name();
  if (located == FileState::kInPlace) return Status::ok();
  if (located == FileState::kReplaced) return state.taken_by_another();
  return {Code::kNotFound,
          state.path + " was deleted while the node was running, and is being recreated; try again"};
}

Result<FileInfo> DatabaseFile::info() {
  DQLITE_TRY(state_->check_kept());
  return state_->file->info();
}

Result<bool> DatabaseFile::ensure_path() {
  return state_->is_released ? false : state_->ensure_path();
}

// Whoever has created a subdirectory may not have synced its parent, or was killed before that.
Status DatabaseFile::State::sync_name() {
  size_t end = path.size();
  do {
    end = path.rfind('/', end - 1);
    DQLITE_TRY(files.sync_directory(path.substr(0, end)));
  } while (!are_parents_durable && end > directory.size());
  are_parents_durable = true;
  return Status::ok();
}

// True also where the system cannot tell.
bool DatabaseFile::State::is_at_path(DataFile& opened) const {
  const Result<FileInfo> there = files.path_info(path);
  if (!there) return there.status().code() != Code::kNotFound;
  const Result<FileInfo> own = opened.info();
  return !own || own->inode == there->inode;  // as SQLite compares them (os_unix.c, fileHasMoved)
}

Result<bool> DatabaseFile::State::ensure_path() {
  if (is_at_path(*file)) {
    if (has_copy) (void)files.remove(records->copy_path());  // if it stays, the next start removes it
    has_copy = false;
    Status kept = check_kept();
    return kept ? Result<bool>(false) : kept;
  }
  if (Status saved = has_copy ? Status::ok() : save_copy(); !saved) {
    return Status(Code::kRefused,
                  path + " was deleted or moved while the node was running, and cannot be recreated (" +
                      saved.message() + "); if its directory was moved, move it back");
  }
  has_copy = true;
  DQLITE_TRY(restore_copy());
  DQLITE_TRY(check_kept());
  return true;
}

// Checks that no other program wrote into the file: a checkpoint would mix its pages with ours. After a
// checkpoint that failed on the way the header has the new stamp beside the old record. No other program did
// that, and the failure itself is reported elsewhere.
Status DatabaseFile::State::check_kept() {
  if (!failure.is_ok() || file_state == FileState::kAwaitingCopy) return Status::ok();
  const Result<FileHeader> header = read_file_header(*file);
  const uint64_t size = uint64_t{record.page_count} * record.page_size;
  if (!header || !is_overwritten(*header, size, codec::stamp_of(record.index))) {
    change_state(FileState::kOverwritten, FileState::kInPlace);
    return Status::ok();
  }
  file_state = FileState::kOverwritten;
  Status fault(
      Code::kCorrupt,
      "another program overwrote " + path +
          " while the node was running, and the node's data in that file is lost. This node cannot "
          "commit until it has fetched the pages from other members; if there are no other members, stop "
          "the process and restore the file");
  corruption_watcher(1, fault);  // so that all pages are read and fetched again
  return fault;
}

// Copies the file as of its checkpoint through the open descriptor. Whoever reads a page later, here or
// there, compares it with its sum. `restamps`: the copy gets the header of the checkpoint, whatever the file has.
Status DatabaseFile::State::save_copy(bool restamps) {
  if (!failure.is_ok()) return failure;  // it may hold a mixture
  const std::string unfinished = records->copy_path() + ".new";
  DQLITE_TRY_VALUE(auto copy, files.open(unfinished, true));
  DQLITE_TRY(file->copy_owner_to(unfinished));
  const uint64_t size = uint64_t{record.page_count} * record.page_size;
  Bytes run(std::min<uint64_t>(size, std::max<size_t>(kRunBytes, record.page_size)));
  for (uint64_t offset = 0; offset < size; offset += run.size()) {
    const std::span<uint8_t> part = std::span(run).first(std::min<uint64_t>(run.size(), size - offset));
    DQLITE_TRY_VALUE(auto got, read_old(offset, part, record.page_size));
    DQLITE_TRY(copy->write(offset, part.first(got)));
    if (got != part.size()) break;  // it was truncated, too: `check_kept` finds that in the copy
    copy->begin_write_back();
  }
  if (restamps) {
    DQLITE_TRY(write_page1(*copy, unfinished, codec::stamp_of(record.index), record.page_size));
  }
  DQLITE_TRY(copy->sync());
  copy.reset();
  DQLITE_TRY(files.rename(unfinished, records->copy_path()));
  return files.sync_directory(node_directory);
}

Status DatabaseFile::State::restore_copy() {
  DQLITE_TRY_VALUE(auto restored, files.open_database(records->copy_path(), false));
  auto restored_lock = std::make_unique<FileLock>(restored);
  DQLITE_TRY(restored_lock->take_reserved(Clock::now() + kOpenTimeout));
  DQLITE_TRY(remove_if_empty());
  if (Status status = files.rename_new(records->copy_path(), path); !status) {
    return files.path_info(path) ? taken_by_another() : status;
  }
  change_state(FileState::kNameless, FileState::kInPlace);
  are_parents_durable = false;
  has_copy = false;
  former_files.push_back(file);
  {
    const ExclusiveLock guard(reads);
    file = std::move(restored);
    generation++;  // a read of the former file may fail once that is unlocked, and is retried
  }
  lock = std::move(restored_lock);
  auto info = file->info();
  if (info) (void)records->write_end(slot, record, *info);
  failure = sync_name();
  if (failure.is_ok()) failure = files.sync_directory(node_directory);
  return failure;
}

// Stock SQLite creates an empty file where it is asked to open a missing one. Nothing is lost with it.
Status DatabaseFile::State::remove_if_empty() {
  const Result<FileInfo> there = files.path_info(path);
  if (!there || there->size_bytes != 0) return Status::ok();
  const Result<std::shared_ptr<DataFile>> empty = files.open_database(path, false);
  if (!empty || (*empty)->is_open_elsewhere()) return Status::ok();
  return files.remove(path);
}

Status DatabaseFile::State::taken_by_another() const {
  return {Code::kRefused,
          formatted("another file has replaced this node's database at {}; the node will not modify that "
                    "file. Move it away, and the node recreates its database there (until then, the data is "
                    "in {}). To use the contents of the other file, load them through the node, for example "
                    "with dqlite-ctl restore, or drop the database and open it again",
                    path, records->copy_path())};
}

// Finishes, at a start, the way back of a copy that the end of the process cut off.
Status DatabaseFile::State::finish_restore() {
  DQLITE_TRY(files.rename_new(records->copy_path(), path));
  DQLITE_TRY(sync_name());
  return files.sync_directory(node_directory);
}

// Removes the files of a dropped database. Each step is durable before the next one begins:
//
//   1. the database file is renamed to dqlite-node/db-<id>.dropped, which frees its name. If another file has that
//      name, it is left alone, and db-<id>.dropped is created empty
//   2. the checkpoint records and all other files of the database are deleted
//   3. db-<id>.dropped is deleted
//
// A start that finds db-<id>.dropped does steps 2 and 3. So it never has to judge a file that has the name by then.

Status DatabaseFile::finish_removals(Files& files, const std::string& node_directory) {
  DQLITE_TRY_VALUE(const std::vector<uint64_t> ids, RecordStore::list_dropped(files, node_directory));
  for (const uint64_t id : ids) DQLITE_TRY(RecordStore(files, node_directory, id).remove_all());
  return Status::ok();
}

Status DatabaseFile::remove() {
  State& state = *state_;
  if (state.record.database == 0) return state.remove_unwritten();
  const bool has_name = !is_unusable(state.file_state) && state.is_at_path(*state.file);
  DQLITE_TRY(state.mark_dropped(has_name));
  // A failed checkpoint leaves its journal, which would be taken for that of the next file with this name.
  DQLITE_TRY(has_name ? state.files.remove(state.journal_path) : Status::ok());
  DQLITE_TRY(state.sync_name());
  return state.records->remove_all();
}

Status DatabaseFile::State::remove_unwritten() {
  if (file_state == FileState::kNoFile || !is_at_path(*file)) return Status::ok();
  const Result<FileInfo> info = file->info();
  return info && info->size_bytes == 0 ? files.remove(path) : info.status();
}

Status DatabaseFile::State::mark_dropped(bool has_name) {
  const std::string marker = records->dropped_path();
  // The rename fails if the node's directory is a file system of its own.
  if (!has_name || !files.rename(path, marker)) {
    DQLITE_TRY(has_name ? files.remove(path) : Status::ok());
    DQLITE_TRY(sync_name());
    Status created = files.create_new(marker).status();
    if (!created && created.code() != Code::kRefused) return created;  // kRefused: an earlier attempt made it
  }
  return files.sync_directory(node_directory);
}

}  // namespace dqlite::vfs
