#include "vfs/database/moved_file.h"

#include <sys/stat.h>

#include <deque>
#include <vector>

#include "codec/base/io/database_path.h"
#include "codec/command.h"
#include "vfs/database/backup.h"
#include "vfs/pages/spill_file.h"

namespace dqlite::vfs {
namespace {

bool is_path_of(Files& files, const std::string& path, const FileInfo& file) {
  const Result<FileInfo> there = files.path_info(path);
  return there && there->inode == file.inode && there->device == file.device;
}

Result<std::string> find_moved_file(Files& files, const std::string& directory, const FileInfo& file) {
  const bool descends = base::includes_subdirectories(directory);
  for (std::deque<std::string> left{directory}; !left.empty(); left.pop_front()) {
    const Result<std::vector<std::string>> names = files.list(left.front());
    if (!names) continue;
    for (const std::string& name : *names) {
      const std::string path = left.front() + "/" + name;
      if (is_path_of(files, path, file)) return path;
      if (!descends || !codec::is_database_name(path.substr(directory.size() + 1))) continue;
      if (const Result<uint32_t> mode = files.mode_at(path); mode && S_ISDIR(*mode)) left.push_back(path);
    }
  }
  return Status(Code::kNotFound, "it is not in " + directory);
}

}  // namespace

Result<bool> complete_moved_file(Files& files, Database& database, const std::string& directory,
                                 const std::string& node_directory) {
  DatabaseFile& file = database.versions().file();
  if (!database.file_lags()) return false;
  DQLITE_TRY_VALUE(const FileInfo moved, file.info());
  if (moved.is_deleted) return false;
  DQLITE_TRY_VALUE(const std::string path, find_moved_file(files, directory, moved));
  if (path == file.path()) return false;  // it was moved back
  const std::string backup = SpillFile::new_path(node_directory);
  DQLITE_TRY(write_backup(files, database, backup, {}));
  Status replaced = files.copy_owner(path, backup);
  if (replaced && !is_path_of(files, path, moved)) replaced = {Code::kBusy, "it was moved again"};
  if (replaced) replaced = files.rename(backup, path);
  if (!replaced) (void)files.remove(backup);
  DQLITE_TRY(replaced);
  DQLITE_TRY(files.sync_directory(base::split_path(path).directory));
  return true;
}

}  // namespace dqlite::vfs
