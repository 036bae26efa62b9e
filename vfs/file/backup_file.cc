#include "vfs/file/backup_file.h"

#include "codec/base/io/database_path.h"

namespace dqlite::vfs {
namespace {

constexpr uint64_t kBytesBetweenSyncs = 16 << 20;

}  // namespace

Status backup_failure(const std::string& path, const Status& reason) {
  if (reason.code() == Code::kFull) {
    return {Code::kFull, "not enough space for the backup " + path + ": " + reason.message()};
  }
  return {Code::kRefused, "cannot write the backup " + path + ": " + reason.message()};
}

BackupFile::BackupFile(Files& files, std::string path, std::shared_ptr<DataFile> unnamed)
    : files_(files),
      path_(std::move(path)),
      part_(path_ + ".part"),
      is_unnamed_(unnamed != nullptr),
      file_(std::move(unnamed)) {}

// The file is removed while it is locked, because afterwards the name may belong to another backup.
BackupFile::~BackupFile() {
  if (!written_to_.empty()) (void)files_.remove(written_to_);
}

Status BackupFile::begin() {
  if (is_unnamed_) return file_->truncate(0);

  DQLITE_TRY(check_names());
  Result<std::shared_ptr<DataFile>> created = files_.create_private(part_);
  if (!created) return backup_failure(path_, created.status());
  file_ = std::move(*created);
  written_to_ = part_;
  if (file_->lock(0, 1, LockKind::kWrite)) file_->mark_unfinished(true);
  return Status::ok();
}

Status BackupFile::write(uint64_t offset, ByteView bytes) {
  unsynced_ += bytes.size();
  Status status = file_->write(offset, bytes);
  return status ? status : backup_failure(path_, status);
}

Status BackupFile::maybe_sync() {
  if (unsynced_ < kBytesBetweenSyncs) return Status::ok();
  unsynced_ = 0;
  Status status = file_->sync();
  return status ? status : backup_failure(path_, status);
}

Status BackupFile::finish(uint64_t size) {
  Status status = file_->truncate(size);  // pages of zeros at the end were not written
  if (status) status = file_->sync();
  if (is_unnamed_) return status.is_ok() ? status : backup_failure(path_, status);

  file_->mark_unfinished(false);
  // Closed before others can find it: closing a file drops the locks that this process has on it [V-C6].
  file_.reset();
  if (status) status = files_.rename_new(part_, path_);
  if (status) written_to_ = path_;
  if (status) status = sync_backup_name(files_, path_);
  if (!status) return backup_failure(path_, status);
  written_to_.clear();
  return Status::ok();
}

// Some file systems cannot sync a directory, and some directories may be written to but not opened. That is
// no failure: the file itself is complete and synced.
Status sync_backup_name(Files& files, const std::string& path) {
  Status status = files.sync_directory(base::split_path(path).directory);
  const bool cannot = status.code() == Code::kUnsupported || status.code() == Code::kRefused;
  return cannot ? Status::ok() : status;
}

// A journal or WAL beside the new file would belong to it: stock SQLite would roll the journal back into it.
Status BackupFile::check_names() {
  for (const char* suffix : {"", "-journal", "-wal"}) {
    Result<bool> is_there = files_.exists(path_ + suffix);
    if (!is_there) return backup_failure(path_, is_there.status());
    if (*is_there) {
      return {Code::kRefused,
              path_ + suffix +
                  " already exists, and a backup never overwrites a file; choose another name, or move "
                  "the file away first"};
    }
  }
  Result<bool> is_there = files_.exists(part_);
  if (!is_there) return backup_failure(path_, is_there.status());
  return *is_there ? remove_stale_part() : Status::ok();
}

// A file without the mark is not opened, because closing it would drop this process's locks on it [V-C6].
Status BackupFile::remove_stale_part() {
  const auto refusal = [this](const char* reason) {
    return Status(Code::kRefused, part_ + " already exists" + reason);
  };
  const Result<FileInfo> found = files_.path_info(part_);
  if (!found || !found->is_unfinished)
    return refusal(", and may be a file of yours; choose another name, or move the file away first");
  const Result<std::shared_ptr<DataFile>> stale = files_.open(part_, false);
  if (!stale) return backup_failure(path_, stale.status());
  // Before the lock was free, the file may have been finished, or replaced by another backup.
  const Status locked = (*stale)->lock(0, 1, LockKind::kWrite);
  const Result<FileInfo> opened = locked ? (*stale)->info() : locked;
  if (!opened || !opened->is_unfinished || opened->is_deleted)
    return refusal(": another backup or restore is writing it; wait for that, or choose another name");
  const Status removed = files_.remove(part_);
  return removed ? removed : backup_failure(path_, removed);
}

}  // namespace dqlite::vfs
