#include "raft/log/directory_lock.h"

#include <fcntl.h>
#include <signal.h>
#include <unistd.h>

#include <cerrno>
#include <charconv>

#include "codec/base/io/descriptor_table.h"
#include "codec/base/io/file_error.h"
#include "codec/base/io/node_files.h"
#include "codec/base/io/node_names.h"

namespace dqlite::raft {

namespace {

Status failed(const std::string& call, const std::string& path) {
  return {Code::kIo, base::failed_call_text(call, path, errno)};
}

struct flock whole_file(short type) {
  struct flock lock {};
  lock.l_type = type;
  lock.l_whence = SEEK_SET;
  return lock;
}

// Returns 0 if the file names nobody, because the owner has not written yet or the disk is full.
pid_t read_owner(int descriptor) {
  char text[24] = {};
  ssize_t got = pread(descriptor, text, sizeof(text) - 1, 0);
  pid_t owner = 0;
  if (got > 0) std::from_chars(text, text + got, owner);
  return owner;
}

std::string lock_path(const std::string& directory) {
  return directory + "/" + base::kLockFile;
}

int open_or_create(const std::string& path) {
  const int descriptor = base::open_file(path, O_RDWR | O_NOFOLLOW);
  if (descriptor >= 0 || errno != ENOENT) return descriptor;
  const int created = base::create_node_file(path, O_RDWR);
  return created >= 0 || errno != EEXIST ? created : base::open_file(path, O_RDWR | O_NOFOLLOW);
}

// Overwrites before it truncates, because a full disk may not give a freed block back. The pid is only for messages, so a
// node starts without it if even the overwrite needs space, as on btrfs.
Status write_owner(int descriptor, const std::string& path) {
  const auto is_disk_full = [] { return errno == ENOSPC || errno == EDQUOT; };
  const std::string text = std::to_string(getpid()) + "\n";
  const ssize_t written = pwrite(base::writable_descriptor(descriptor), text.data(), text.size(), 0);
  if (written < 0 && !is_disk_full()) return failed("writing", path);

  const off_t valid_bytes = written == std::ssize(text) ? written : 0;
  if (ftruncate(base::writable_descriptor(descriptor), valid_bytes) != 0 && !is_disk_full())
    return failed("truncation", path);
  return Status::ok();
}

bool is_locked_by_other(int descriptor) {
  struct flock lock = whole_file(F_WRLCK);
  return fcntl(descriptor, F_OFD_GETLK, &lock) == 0 && lock.l_type != F_UNLCK;
}

void unlock_and_close(int& descriptor) {
  if (descriptor < 0) return;
  struct flock unlock = whole_file(F_UNLCK);
  if (base::release_descriptor(descriptor)) {
    fcntl(descriptor, F_OFD_SETLK, &unlock);  // closing alone would leave the lock with a forked child
    base::close_file(descriptor);
  }
  descriptor = -1;
}

// A directory cannot be write-locked. Each process locks before it tests, so at most one finds no other lock. On a
// file system without locks on directories, only the lock file protects the node.
Status lock_directory(const std::string& directory, int& descriptor) {
  descriptor = base::open_file(directory, O_RDONLY | O_DIRECTORY);
  if (descriptor < 0) return failed("opening", directory);
  struct flock lock = whole_file(F_RDLCK);
  fcntl(descriptor, F_OFD_SETLK, &lock);
  return is_locked_by_other(descriptor) ? DirectoryLock::held_by(directory, 0) : Status::ok();
}

}  // namespace

DirectoryLock::~DirectoryLock() {
  unlock_and_close(directory_descriptor_);
  unlock_and_close(descriptor_);
  if (is_counted_) base::remove_locked_directory();
}

Status DirectoryLock::take(const std::string& directory) {
  const std::string path = lock_path(directory);
  is_counted_ = is_counted_ || base::add_locked_directory();
  if (!is_counted_) return failed("locking", path);

  const int descriptor = open_or_create(path);
  if (descriptor < 0) return failed("opening", path);
  struct flock lock = whole_file(F_WRLCK);
  Status status;
  if (fcntl(descriptor, F_OFD_SETLK, &lock) != 0) {
    bool held = errno == EAGAIN || errno == EACCES;
    status = held ? held_by(directory, read_owner(descriptor)) : failed("locking", path);
  } else {
    status = lock_directory(directory, directory_descriptor_);
  }
  if (status) status = write_owner(descriptor, path);
  if (!status) {
    unlock_and_close(directory_descriptor_);
    base::close_file(descriptor);  // another open file description, so the holder keeps its lock
    return status;
  }
  descriptor_ = descriptor;
  return status;
}

std::optional<pid_t> DirectoryLock::holder(const std::string& directory) {
  return holder_at(AT_FDCWD, directory);
}

std::optional<pid_t> DirectoryLock::holder_at(int base, const std::string& directory) {
  for (const std::string& path : {lock_path(directory), directory}) {
    const int descriptor = base::open_file_at(base, path, O_RDONLY);
    if (descriptor < 0) continue;
    std::optional<pid_t> owner;
    if (is_locked_by_other(descriptor)) owner = read_owner(descriptor);
    base::close_file(descriptor);
    if (owner) return owner;
  }
  return std::nullopt;
}

Status DirectoryLock::held_by(const std::string& directory, pid_t holder) {
  std::string what = "the node directory " + directory + " is in use by ";
  if (holder <= 0) return {Code::kBusy, what + "another process"};
  std::string pid = std::to_string(holder);
  if (holder == getpid()) return {Code::kBusy, what + "this process (pid " + pid + ")"};
  if (kill(holder, 0) != 0 && errno == ESRCH) {
    return {Code::kBusy, what + "a child of exited process " + pid +
                             ", which inherited the lock; stop that child process"};
  }
  return {Code::kBusy, what + "pid " + pid};
}

void DirectoryLock::close_after_fork() {
  base::close_descriptor(descriptor_);
  base::close_descriptor(directory_descriptor_);
  is_counted_ = false;
  descriptor_ = directory_descriptor_ = -1;
}

}  // namespace dqlite::raft
