#include "extension/sharing/life_file.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>

#include "codec/base/fork.h"
#include "codec/base/node_files.h"
#include "codec/base/posix_io.h"

namespace dqlite::extension {
namespace {

constexpr ssize_t kLifeBytes = sizeof(uint64_t);

std::string life_path(const std::string& node_directory) {
  return node_directory + "/life";
}

// Closes the file after the last call on it, whose errno counts unless `is_done`.
Status close_life(int descriptor, bool is_done, const std::string& path) {
  const int error = errno;
  if (descriptor >= 0) base::close_file(descriptor);
  if (is_done) return Status::ok();
  return {base::code_of(error), path + " cannot be used: " + std::strerror(error)};
}

struct flock rank_bytes(short type, Rank first, off_t count) {
  struct flock range {};
  range.l_type = type;
  range.l_whence = SEEK_SET;
  range.l_start = static_cast<off_t>(first);
  range.l_len = count;
  return range;
}

void lock_rank(int descriptor, Rank rank, short type) {
  struct flock range = rank_bytes(type, rank, 1);
  if (rank != Rank::kAbsent) ::fcntl(descriptor, F_OFD_SETLK, &range);
}

}  // namespace

bool has_guests(const std::string& node_directory, Rank better_than) {
  if (better_than == Rank::kServing) return false;
  const int descriptor = base::open_file(life_path(node_directory), O_RDWR | O_NOFOLLOW);
  if (descriptor < 0) return false;
  struct flock range = rank_bytes(F_WRLCK, Rank::kServing, static_cast<off_t>(better_than));
  const bool is_locked = ::fcntl(descriptor, F_OFD_GETLK, &range) == 0 && range.l_type != F_UNLCK;
  base::close_file(descriptor);
  return is_locked;
}

// Each life takes a boot. So twice the counter leaves a gap, which tells guests that they may have missed one.
Status prepare_life(const std::string& node_directory, uint64_t boot_counter) {
  const std::string path = life_path(node_directory);
  int descriptor = base::open_file(path, O_RDWR | O_NOFOLLOW);
  if (descriptor < 0 && errno == ENOENT) descriptor = base::create_file(path, O_RDWR, 0600);
  const uint64_t first = 2 * boot_counter;
  const bool is_whole = descriptor >= 0 && (::lseek(descriptor, 0, SEEK_END) >= kLifeBytes ||
                                            ::pwrite(descriptor, &first, kLifeBytes, 0) == kLifeBytes);
  return close_life(descriptor, is_whole, path);
}

// A store through a mapping would be SIGBUS on a full disk that copies on write.
Status raise_life(const std::string& node_directory) {
  const std::string path = life_path(node_directory);
  const int descriptor = base::open_file(path, O_RDWR | O_NOFOLLOW);
  uint64_t life = 0;
  const bool is_read = descriptor >= 0 && ::pread(descriptor, &life, kLifeBytes, 0) >= 0;
  life++;
  return close_life(descriptor, is_read && ::pwrite(descriptor, &life, kLifeBytes, 0) == kLifeBytes, path);
}

LifeView::LifeView(const std::string& node_directory) : path_(life_path(node_directory)) {}

LifeView::~LifeView() {
  for (void* address : mapped_) ::munmap(address, kLifeBytes);
}

Status LifeView::refresh() {
  std::lock_guard lock(mutex_);
  struct stat file {};
  if (::stat(path_.c_str(), &file) != 0 || file.st_ino == inode_ || file.st_size < kLifeBytes)
    return Status::ok();
  mapped_.reserve(mapped_.size() + 1);
  const int descriptor = base::open_file(path_, O_RDONLY | O_NOFOLLOW);
  void* address =
      descriptor < 0 ? MAP_FAILED : ::mmap(nullptr, kLifeBytes, PROT_READ, MAP_SHARED, descriptor, 0);
  if (Status status = close_life(descriptor, address != MAP_FAILED, path_); !status) return status;
  mapped_.push_back(address);
  inode_ = file.st_ino;
  number_ = static_cast<const std::atomic<uint64_t>*>(address);
  return Status::ok();
}

Presence::Presence(const std::string& node_directory) : path_(life_path(node_directory)) {}

void Presence::announce(Rank rank) {
  struct stat file {};
  if (!file_ || !file_->is_ours() || ::fstat(file_->number(), &file) != 0 || file.st_nlink == 0) {
    const base::NoFork no_fork;
    file_.reset();
    rank_ = Rank::kAbsent;
    const int descriptor = rank == rank_ ? -1 : base::open_file(path_, O_RDONLY | O_NOFOLLOW);
    if (descriptor < 0) return;
    file_.emplace(descriptor);
  }
  if (rank == rank_) return;
  lock_rank(file_->number(), rank, F_RDLCK);
  lock_rank(file_->number(), rank_, F_UNLCK);
  rank_ = rank;
}

}  // namespace dqlite::extension
