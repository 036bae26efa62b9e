#include "vfs/replica/database_directory.h"

#include <algorithm>

#include "codec/command.h"

namespace dqlite::vfs {

Status name_collision(const std::string& name, const Database& other) {
  return {Code::kRefused, formatted("the name {} collides with the database {}: a file of one would be a "
                                    "directory of the other; choose another name",
                                    name, other.name())};
}

Status DatabaseDirectory::check_directory() const {
  if (base::inode_at(paths_.node_directory) == directory_inode_) return Status::ok();
  return {Code::kRefused,
          paths_.node_directory +
              " was deleted or moved while the node was running; move it back, and restart the process"};
}

Status DatabaseDirectory::check_name(const std::string& name) {
  for (const SharedDatabase& other : catalog_.colliding_with(name)) {
    if (other->id() != 0 && !is_unusable(other->versions().file().state()))
      return name_collision(name, *other);
  }
  return files_.check_name(name);
}

bool DatabaseDirectory::lacks(const CheckpointRecord& record) {
  const SharedDatabase named = find_name(record.name);
  return (named == nullptr || named->id() == 0) && !catalog_.was_dropped(record.database);
}

std::vector<SharedDatabase> DatabaseDirectory::active_databases() {
  constexpr size_t kFewDatabases = 32;
  return pending_->database_count() <= kFewDatabases ? all() : pending_->list();
}

bool DatabaseDirectory::has_data() {
  if (catalog_.last_drop().index != 0 || !catalog_.check_complete()) return true;
  for (const SharedDatabase& database : all()) {
    if (database->id() != 0) return true;
  }
  return false;
}

bool DatabaseDirectory::has_subdirectories() {
  return std::ranges::any_of(all(), codec::is_in_subdirectory, &Database::name);
}

LogPoint DatabaseDirectory::newest_checkpoint() {
  LogPoint newest = catalog_.last_drop();
  for (const SharedDatabase& database : all()) {
    if (database->id() == 0) continue;
    const DatabaseView view = database->committed();
    const CheckpointRecord& record = view.file->record();
    if (record.index > newest.index) newest = {record.index, record.term};
  }
  return newest;
}

std::vector<DatabaseStatus> DatabaseDirectory::status() {
  std::vector<DatabaseStatus> statuses;
  for (const SharedDatabase& database : all()) {
    if (database->versions().file().state() == FileState::kNoFile) continue;
    DatabaseView view = database->committed();
    const WalSize wal = database->wal_size();
    statuses.push_back({database->name(), view.database, view.file->record().index, wal.frames, wal.all_bytes,
                        view.page_size, view.mark.page_count, view.mark.checksum,
                        database->write_lock().queue_size().owners});
  }
  return statuses;
}

}  // namespace dqlite::vfs
