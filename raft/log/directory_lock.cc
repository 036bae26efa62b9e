#include "raft/log/directory_lock.h"

#include <fcntl.h>
#include <signal.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <cstring>
#include <thread>

#include "codec/base/clock.h"
#include "codec/base/node_files.h"

namespace dqlite::raft {

namespace {

Status failed(const std::string& call, const std::string& path) {
  return {Code::kIo, call + " of " + path + " failed: " + std::strerror(errno)};
}

struct flock whole_file(short type) {
  struct flock lock {};
  lock.l_type = type;
  lock.l_whence = SEEK_SET;
  return lock;
}

// Returns 0 if the file names nobody, because the owner has not written yet.
pid_t read_owner(int descriptor) {
  char text[24] = {};
  ssize_t got = pread(descriptor, text, sizeof(text) - 1, 0);
  pid_t owner = 0;
  if (got > 0) std::from_chars(text, text + got, owner);
  return owner;
}

Status held_by_other(const std::string& directory, pid_t owner) {
  std::string what = "the node directory " + directory + " is in use by ";
  if (owner <= 0) return {Code::kBusy, what + "another process"};
  std::string pid = std::to_string(owner);
  if (owner == getpid()) return {Code::kBusy, what + "this process already (pid " + pid + ")"};
  if (kill(owner, 0) != 0 && errno == ESRCH) {
    return {Code::kBusy, what + "a child of dead pid " + pid + ", which inherited its lock: end that child"};
  }
  return {Code::kBusy, what + "pid " + pid};
}

std::string lock_path(const std::string& directory) {
  return directory + "/lock";
}

int open_or_create(const std::string& path) {
  const int descriptor = base::open_file(path, O_RDWR);
  if (descriptor >= 0 || errno != ENOENT) return descriptor;
  const int created = base::create_file(path, O_RDWR, 0600);
  return created >= 0 || errno != EEXIST ? created : base::open_file(path, O_RDWR);
}

Status write_owner(int descriptor, const std::string& path) {
  std::string text = std::to_string(getpid()) + "\n";
  if (ftruncate(descriptor, 0) != 0) return failed("truncation", path);
  if (pwrite(descriptor, text.data(), text.size(), 0) != static_cast<ssize_t>(text.size())) {
    return failed("writing", path);
  }
  return Status::ok();
}

}  // namespace

DirectoryLock::~DirectoryLock() {
  if (descriptor_ < 0) return;
  struct flock unlock = whole_file(F_UNLCK);
  fcntl(descriptor_, F_OFD_SETLK, &unlock);  // closing alone would leave the lock with a forked child
  base::close_file(descriptor_);
}

Status DirectoryLock::take(const std::string& directory) {
  const std::string path = lock_path(directory);
  const int descriptor = open_or_create(path);
  if (descriptor < 0) return failed("opening", path);
  struct flock lock = whole_file(F_WRLCK);
  Status status;
  if (fcntl(descriptor, F_OFD_SETLK, &lock) != 0) {
    bool held = errno == EAGAIN || errno == EACCES;
    status = held ? held_by_other(directory, read_owner(descriptor)) : failed("locking", path);
  } else {
    status = write_owner(descriptor, path);
  }
  if (!status) {
    base::close_file(descriptor);  // another open file description, so the holder keeps its lock
    return status;
  }
  descriptor_ = descriptor;
  return status;
}

bool DirectoryLock::wait_until_free(const std::string& directory, Deadline deadline) {
  constexpr std::chrono::milliseconds kFirstPause{1};
  constexpr std::chrono::milliseconds kLongestPause{20};
  const int descriptor = base::open_file(lock_path(directory), O_RDWR);
  if (descriptor < 0) return true;  // never locked yet, or `take` reports why it cannot be
  bool is_free = false;
  auto pause = kFirstPause;
  for (;;) {
    struct flock lock = whole_file(F_WRLCK);
    is_free = fcntl(descriptor, F_OFD_GETLK, &lock) != 0 || lock.l_type == F_UNLCK;
    const Deadline now = std::chrono::steady_clock::now();
    if (is_free || now >= deadline || read_owner(descriptor) == getpid()) break;
    std::this_thread::sleep_for(std::min<Deadline::duration>(pause, deadline - now));
    pause = std::min(pause * 2, kLongestPause);
  }
  base::close_file(descriptor);
  return is_free;
}

void DirectoryLock::close_after_fork() {
  if (descriptor_ >= 0) close(descriptor_);
  descriptor_ = -1;
}

}  // namespace dqlite::raft
