#include "vfs/file/stray_wal.h"

namespace dqlite::vfs {

Status check_wal_has_database(Files& files, const std::string& path) {
  constexpr uint64_t kBytesBeforeFirstFrame = 32;
  const Result<FileInfo> wal = files.path_info(path + "-wal");
  if (!wal.is_ok() || wal->size_bytes <= kBytesBeforeFirstFrame) return Status::ok();

  const Result<FileInfo> file = files.path_info(path);
  const bool is_missing = file.is_ok() ? file->size_bytes == 0 : file.status().code() == Code::kNotFound;
  if (!is_missing) return Status::ok();

  return {
      Code::kRefused,
      formatted("cannot replicate {}: the main file is missing or empty, but {}-wal contains transactions; "
                "put the main file back, or move the -wal file away to start without them. Do not open the "
                "database with sqlite3 before that, because it would delete the -wal file",
                path, path)};
}

}  // namespace dqlite::vfs
