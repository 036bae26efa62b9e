#include "extension/sql/backup_directory.h"

#include <fcntl.h>
#include <sys/stat.h>

#include <cerrno>
#include <filesystem>

#include "codec/base/io/file_error.h"
#include "codec/base/text/conversions.h"
#include "codec/command.h"

namespace dqlite::extension {
BackupDirectory::~BackupDirectory() {
  std::error_code ignored;
  try {
    if (owns_part_) std::filesystem::remove_all(part_, ignored);
  } catch (const std::bad_alloc&) {
    // The directory stays, as after a kill.
  }
}

Status BackupDirectory::failure(int error) const {
  const bool is_full = error == ENOSPC || error == EDQUOT;
  return vfs::backup_failure(path_,
                             {is_full ? Code::kFull : Code::kRefused, base::file_error_text(error, path_)});
}

Result<BackupDirectory::Folder> BackupDirectory::open_folder(const std::string& path) const {
  const int descriptor = base::open_file(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW);
  if (descriptor < 0) return failure(errno);
  auto directory =
      base::close_unless_owned(descriptor, [&] { return std::make_shared<base::OpenDirectory>(descriptor); });
  const std::string by_descriptor = "/proc/self/fd/" + std::to_string(descriptor);
  return Folder{std::move(directory), base::inode_at(by_descriptor) != 0 ? by_descriptor : path};
}

Status BackupDirectory::begin() {
  if (struct stat found{}; ::lstat(path_.c_str(), &found) == 0) {
    return {Code::kRefused,
            path_ + " already exists, and a backup never overwrites anything; name a new directory"};
  }
  if (base::make_directory(part_, S_IRWXU) != 0) {
    if (errno != EEXIST) return failure(errno);
    return {Code::kRefused, part_ +
                                " already exists: another backup is writing it, or was killed; choose "
                                "another name, or remove it first"};
  }
  owns_part_ = true;
  DQLITE_TRY_VALUE(top_, open_folder(part_));
  return Status::ok();
}

Status BackupDirectory::add(const std::string& name, const std::function<Status(vfs::BackupFile&)>& write) {
  if (!codec::is_database_name(name))
    return {Code::kRefused, "backup not written: the node has sent the invalid database name '" + name + "'"};
  const std::filesystem::path relative = name;
  Folder folder = top_;
  std::string shown = part_;
  for (const std::filesystem::path& each : relative.parent_path()) {
    const std::string path = folder.path + "/" + each.string();
    const bool is_new = base::make_directory(path, S_IRWXU) == 0;
    if (!is_new && errno != EEXIST) return failure(errno);
    const Status synced = is_new ? vfs::sync_backup_name(vfs::posix_files(), path) : Status::ok();
    if (!synced) return vfs::backup_failure(path_, synced);
    DQLITE_TRY_VALUE(folder, open_folder(path));
    shown += "/" + each.string();
  }
  vfs::BackupFile file(vfs::posix_files(), folder.path + "/" + relative.filename().string());
  const Status written = write(file);
  return written ? written
                 : Status(written.code(), base::with_replaced(written.message(), folder.path, shown));
}

// After the rename the directory is never removed, because an interrupted removal would look like a complete backup.
Status BackupDirectory::finish() {
  Status status = vfs::posix_files().rename_new(part_, path_);
  if (status) owns_part_ = false;
  if (status) status = vfs::sync_backup_name(vfs::posix_files(), path_);
  return status ? status : vfs::backup_failure(path_, status);
}

}  // namespace dqlite::extension
