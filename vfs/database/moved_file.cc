#include "vfs/database/moved_file.h"

#include <vector>

#include "vfs/database/backup.h"
#include "vfs/pages/spill_file.h"

namespace dqlite::vfs {
namespace {

bool is_path_of(Files& files, const std::string& path, const FileInfo& file) {
  const Result<FileInfo> there = files.path_info(path);
  return there && there->inode == file.inode && there->device == file.device;
}

Result<std::string> find_moved_file(Files& files, const std::string& directory, const FileInfo& file) {
  DQLITE_TRY_VALUE(const std::vector<std::string> names, files.list(directory));
  const std::string prefix = directory + "/";
  for (const std::string& name : names) {
    if (is_path_of(files, prefix + name, file)) return prefix + name;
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
  DQLITE_TRY(files.sync_directory(directory));
  return true;
}

}  // namespace dqlite::vfs
