// A backup on its way to the disk: a plain SQLite file that gets its name when it is complete and synced, and
// never replaces another file.
//
//   <path>.part     while it is written
//
// The .part is locked, and marked as unfinished (vfs/os/files.h). One that has the mark but no lock was left by a killed
// process, and the next backup replaces it.
//
// One thread. If `finish` is not reached, nothing is left over. Every failure names the file; a fault of the
// disk that it goes to does not count as a fault of the node.
#pragma once

#include <memory>
#include <string>

#include "vfs/os/files.h"

namespace dqlite::vfs {

// Returns the error for a backup that cannot be written to `path`: kFull or kRefused.
Status backup_failure(const std::string& path, const Status& reason);
// Syncs the directory that contains `path`, where that is possible.
Status sync_backup_name(Files& files, const std::string& path);

class BackupFile {
 public:
  // If `unnamed` is given, the backup replaces the content of that temporary file, and `path` only describes it in messages.
  BackupFile(Files& files, std::string path, std::shared_ptr<DataFile> unnamed = nullptr);
  ~BackupFile();
  BackupFile(const BackupFile&) = delete;
  BackupFile& operator=(const BackupFile&) = delete;

  // Creates <path>.part. kRefused if <path>, a journal or WAL beside it, or a .part that is not stale is there
  // already. Only its owner may read it, because the database may be protected by its directory alone.
  Status begin();
  Status write(uint64_t offset, ByteView bytes);
  // Syncs now and then, so that a Raft log on the same disk never waits behind a lot of data.
  Status maybe_sync();
  // The .part, for a caller that also reads it. The caller must release it before `finish`.
  [[nodiscard]] std::shared_ptr<DataFile> data() const { return file_; }
  Status finish(uint64_t size);

 private:
  Status check_names();
  Status remove_stale_part();

  Files& files_;
  const std::string path_;
  const std::string part_;
  const bool is_unnamed_;
  std::string written_to_;  // to be removed by the destructor; empty: nothing
  std::shared_ptr<DataFile> file_;
  uint64_t unsynced_ = 0;
};

}  // namespace dqlite::vfs
