#include "vfs/os/posix_file.h"

#include <fcntl.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <system_error>
#include <utility>

#include "codec/base/io/file_error.h"
#include "codec/base/io/file_use.h"
#include "codec/base/io/node_files.h"
#include "codec/base/io/posix_io.h"
#include "codec/base/io/trusted_path.h"
#include "codec/base/threads/thread.h"

namespace dqlite::vfs {
namespace {

// Leaked on purpose: files may be closed after the static destructors have run.
base::Descriptors& open_files = *new base::Descriptors;

struct flock range_of(uint64_t offset, uint64_t length, LockKind kind) {
  struct flock range {};
  range.l_type = kind == LockKind::kNone ? F_UNLCK : kind == LockKind::kRead ? F_RDLCK : F_WRLCK;
  range.l_whence = SEEK_SET;
  range.l_start = static_cast<off_t>(offset);
  range.l_len = static_cast<off_t>(length);
  return range;
}

}  // namespace

Status failed_call(const char* call, const std::string& path, int error) {
  return {base::code_of(error),
          base::failed_call_text(call, path, error) + " (errno " + std::to_string(error) + ")"};
}

Status failed_open(const std::string& path, int error) {
  Status status = failed_call("open", path, error);
  return error == ENOMEM ? Status(Code::kFull, status.message()) : status;
}

Status refused_in_child(const std::string& path) {
  return {Code::kRefused, path + " belongs to the process that opened it: a forked child cannot use it"};
}

FileInfo info_from(const struct stat& info) {
  FileInfo result;
  result.device = info.st_dev;
  result.inode = info.st_ino;
  result.is_deleted = info.st_nlink == 0;
  result.is_unfinished = S_ISREG(info.st_mode) && (info.st_mode & S_ISVTX) != 0;
  result.size_bytes = static_cast<uint64_t>(info.st_size);
  result.changed_ns = static_cast<int64_t>(info.st_ctim.tv_sec) * 1'000'000'000 + info.st_ctim.tv_nsec;
  return result;
}

std::optional<Ownership> ownership_at(const std::string& path) {
  struct stat info {};
  const std::optional<base::Writers> writers = base::writers_of(path);
  if (!writers || ::stat(path.c_str(), &info) != 0) return std::nullopt;
  return Ownership{info.st_mode & base::kModeBits, *writers};
}

// If this process may not give the file away, the same users still get to write it.
Status give_owner(const Ownership& from, int descriptor, const std::string& path) {
  const base::Writers& writers = from.writers;
  struct stat found {};
  if (::fstat(descriptor, &found) != 0) return failed_call("fstat", path, errno);
  if (!S_ISREG(found.st_mode)) return {Code::kRefused, path + " is not a regular file"};
  const bool is_owners = found.st_uid == writers.owner && found.st_gid == writers.group;
  // Like SQLite, only root calls chown under a filter: systemd's ~@privileged kills the process for it.
  const bool may_chown =
      base::may_give_to(writers.owner) || (found.st_uid == writers.owner && !base::has_syscall_filter());
  if (!is_owners && may_chown && ::fchownat(descriptor, "", writers.owner, writers.group, AT_EMPTY_PATH) == 0)
    found.st_gid = writers.group;
  const mode_t as_others = (from.mode & ~mode_t{S_IRWXG}) | (from.mode & S_IRWXO) << 3;
  const mode_t mode = found.st_gid == writers.group ? from.mode : as_others;
  if ((found.st_mode & base::kModeBits) != mode && base::change_mode(descriptor, mode) != 0)
    return failed_call("chmod", path, errno);
  if (base::writers_of(descriptor) != writers) base::grant(descriptor, writers, mode & (S_IRGRP | S_IROTH));
  return Status::ok();
}

// Uses an O_PATH descriptor: closing it does not drop the application's POSIX locks on the file [V-C6].
Status give_owner(const Ownership& from, const std::string& path) {
  const int descriptor = base::open_trusted(AT_FDCWD, path, O_PATH | O_NOFOLLOW);
  if (descriptor < 0) return failed_open(path, errno);
  Status status = base::close_unless_owned(descriptor, [&] { return give_owner(from, descriptor, path); });
  base::close_file(descriptor);
  return status;
}

PosixFile::PosixFile(std::string path, int descriptor, bool is_database)
    : path_(std::move(path)), is_database_(is_database), slot_(open_files.add(descriptor)) {}

void PosixFile::close_all_after_fork() {
  open_files.close_all();
}

PosixFile::~PosixFile() {
  const int opened = slot_.descriptor();
  if (opened < 0) return;
  // Removed from the table before the close. A child that is forked in between keeps a copy of our
  // descriptor, which is harmless; in the other order it might close a number that the application has reused by
  // then.
  base::Descriptors::remove(slot_);
  base::close_file(opened);
}

Result<size_t> PosixFile::read(uint64_t offset, std::span<uint8_t> out) {
  const auto [done, error] = base::read_at(descriptor(), offset, out);
  if (error != 0) return failure_at("pread", offset + done, error);
  return done;
}

Status PosixFile::write(uint64_t offset, ByteView bytes) {
  const auto [done, error] = base::write_at(descriptor(), offset, bytes);
  return error == 0 ? Status::ok() : failure_at("pwrite", offset + done, error);
}

Status PosixFile::truncate(uint64_t size) {
  while (::ftruncate(checked_descriptor(), static_cast<off_t>(size)) != 0) {
    if (errno != EINTR) return failure("ftruncate");
  }
  return Status::ok();
}

Status PosixFile::sync() {
  if (int error = sync_error_.load(); error != 0) return failed_call("an earlier sync", path_, error);
  if (::fsync(descriptor()) != 0) {
    sync_error_ = errno;
    return failure("fsync");
  }
  struct stat info {};
  if (!is_database_ && ::fstat(descriptor(), &info) == 0 && info.st_nlink == 0) {
    return {Code::kIo, path_ + " was deleted while the node was using it: data written to it is lost"};
  }
  return Status::ok();
}

Result<FileInfo> PosixFile::info() {
  struct stat info {};
  if (::fstat(descriptor(), &info) != 0) return failure("fstat");
  return info_from(info);
}

Result<Ownership> PosixFile::ownership() {
  struct stat info {};
  const std::optional<base::Writers> writers = base::writers_of(descriptor());
  if (!writers || ::fstat(descriptor(), &info) != 0) return failure("fstat");
  return Ownership{info.st_mode & base::kModeBits, *writers};
}

Status PosixFile::copy_owner_to(const std::string& path) {
  const Result<Ownership> own = ownership();
  return own ? give_owner(*own, path) : own.status();
}

void PosixFile::mark_unfinished(bool is_unfinished) {
  struct stat info {};
  if (::fstat(descriptor(), &info) == 0)
    (void)base::change_mode(checked_descriptor(),
                            (info.st_mode & (S_IRWXU | S_IRWXG | S_IRWXO)) | (is_unfinished ? S_ISVTX : 0));
}

bool PosixFile::is_open_elsewhere() {
  return base::other_opens_of(checked_descriptor()) != base::FileUse::kUnused;
}

// Remembers a failure in `sync_error_`: the kernel reports it only once, so the next fsync would succeed.
// The errors that are left out say that the call does not work here, and that nothing was lost.
void PosixFile::begin_write_back() {
  constexpr unsigned kWaitAndSend = SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE;
  if (::sync_file_range(descriptor(), 0, 0, kWaitAndSend) == 0) return;
  if (errno != EINVAL && errno != ENOSYS && errno != EPERM && errno != EBADF) sync_error_ = errno;
}

DataFile::Extent PosixFile::next_data(uint64_t offset) {
  const off_t begin = ::lseek(descriptor(), static_cast<off_t>(offset), SEEK_DATA);
  if (begin < 0) return errno == ENXIO ? Extent{} : Extent{offset};

  const off_t end = ::lseek(descriptor(), begin, SEEK_HOLE);
  return {static_cast<uint64_t>(begin), end > begin ? static_cast<uint64_t>(end) : UINT64_MAX};
}

void PosixFile::forget_cached() {
  (void)::posix_fadvise(descriptor(), 0, 0, POSIX_FADV_DONTNEED);
}

Status PosixFile::lock(uint64_t offset, uint64_t length, LockKind kind) {
  struct flock range = range_of(offset, length, kind);
  while (::fcntl(checked_descriptor(), F_OFD_SETLK, &range) != 0) {
    if (errno == EINTR) continue;
    if (errno != EAGAIN && errno != EACCES) return failure("fcntl(F_OFD_SETLK)");
    return {Code::kBusy, path_ + " is locked by " + holder(offset, length, kind)};
  }
  return Status::ok();
}

Status PosixFile::failure(const char* call) {
  int error = errno;
  if (slot_.is_closed_by_fork()) return refused_in_child(path_);
  return failed_call(call, path_, error);
}

Status PosixFile::failure_at(const char* call, uint64_t offset, int error) {
  if (slot_.is_closed_by_fork()) return failure(call);
  const Status status = failed_call(call, path_, error);
  return {status.code(), status.message() + " at offset " + std::to_string(offset)};
}

// Names the process that holds the lock. The kernel tells no process id for open-file-description locks.
std::string PosixFile::holder(uint64_t offset, uint64_t length, LockKind kind) {
  struct flock range = range_of(offset, length, kind);
  if (::fcntl(descriptor(), F_OFD_GETLK, &range) != 0 || range.l_type == F_UNLCK) return "another program";
  if (range.l_pid <= 0) return "another open file handle (process ID unknown)";
  if (range.l_pid == ::getpid())
    return "a connection in this process (pid " + std::to_string(range.l_pid) + ")";
  return "process " + std::to_string(range.l_pid);
}

}  // namespace dqlite::vfs
