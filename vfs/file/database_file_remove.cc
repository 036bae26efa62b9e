// Removes the files of a dropped database. Each step is durable before the next one begins:
//
//   1. the database file is renamed to dqlite-node/db-<id>.dropped, which frees its name. If another file has that
//      name, it is left alone, and db-<id>.dropped is created empty
//   2. the checkpoint records and all other files of the database are deleted
//   3. db-<id>.dropped is deleted
//
// A start that finds db-<id>.dropped does steps 2 and 3. So it never has to judge a file that has the name by then.
#include "vfs/file/database_file_state.h"

namespace dqlite::vfs {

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
  DQLITE_TRY(state.files.sync_directory(state.directory));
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
    DQLITE_TRY(files.sync_directory(directory));
    Status created = files.create_new(marker).status();
    if (!created && created.code() != Code::kRefused) return created;  // kRefused: an earlier attempt made it
  }
  return files.sync_directory(node_directory);
}

}  // namespace dqlite::vfs
