#include "extension/server/sharing/generation_file.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "codec/base/fork.h"
#include "codec/base/io/file_error.h"
#include "codec/base/io/lock_range.h"
#include "codec/base/io/node_files.h"
#include "codec/base/io/node_names.h"
#include "codec/base/io/trusted_path.h"

namespace dqlite::extension {
namespace {

constexpr ssize_t kGenerationBytes = sizeof(uint64_t);
// Bytes that are locked after those of the ranks. Other versions read these numbers.
constexpr off_t kVolunteerByte = 16;
constexpr off_t kResignationBytes = 32;  // plus the cause

std::string generation_path(const std::string& node_directory) {
  return node_directory + "/" + base::kGenerationFile;
}

// Closes the file after the last call on it, whose errno counts unless `is_done`.
Status close_generation_file(int descriptor, bool is_done, const std::string& path) {
  const int error = errno;
  if (descriptor >= 0) base::close_file(descriptor);
  if (is_done) return Status::ok();
  return base::file_failure("use", path, error);
}

void lock_byte(int descriptor, std::optional<off_t> byte, short type) {
  struct flock range = base::lock_range(type, byte.value_or(0), 1);
  if (byte) ::fcntl(descriptor, F_OFD_SETLK, &range);
}

// Returns one byte of the range that is locked.
std::optional<off_t> locked_byte(const std::string& node_directory, off_t first, off_t count) {
  const int descriptor = base::open_file(generation_path(node_directory), O_RDWR | O_NOFOLLOW);
  if (descriptor < 0) return std::nullopt;
  struct flock range = base::lock_range(F_WRLCK, first, count);
  const bool is_locked = ::fcntl(descriptor, F_OFD_GETLK, &range) == 0 && range.l_type != F_UNLCK;
  base::close_file(descriptor);
  return is_locked ? std::optional(std::max(range.l_start, first)) : std::nullopt;
}

}  // namespace

bool has_guests(const std::string& node_directory, Rank better_than) {
  return better_than != Rank::kServing && locked_byte(node_directory, 0, static_cast<off_t>(better_than));
}

ResignationCause announced_resignation(const std::string& node_directory) {
  const std::optional<off_t> byte = locked_byte(node_directory, kResignationBytes, kResignationCauses);
  return byte ? static_cast<ResignationCause>(*byte - kResignationBytes) : ResignationCause::kNone;
}

bool has_volunteer(const std::string& node_directory) {
  return locked_byte(node_directory, kVolunteerByte, 1).has_value();
}

// Each host generation increments the boot counter. So twice the counter leaves a gap, which tells guests that they
// may have missed one.
Status prepare_generation(const std::string& node_directory, uint64_t boot_counter) {
  const std::string path = generation_path(node_directory);
  int descriptor = base::open_file(path, O_RDWR | O_NOFOLLOW);
  uint64_t stored = 0;
  if ((descriptor < 0 || ::pread(descriptor, &stored, kGenerationBytes, 0) < 0) && errno == EIO) {
    if (descriptor >= 0) base::close_file(descriptor);
    base::remove_file(path);
    descriptor = base::create_node_file(path, O_RDWR);
  }
  if (descriptor < 0 && errno == ENOENT) descriptor = base::create_node_file(path, O_RDWR);
  const uint64_t first = 2 * boot_counter;
  const bool is_whole =
      descriptor >= 0 && (::lseek(descriptor, 0, SEEK_END) >= kGenerationBytes ||
                          ::pwrite(descriptor, &first, kGenerationBytes, 0) == kGenerationBytes);
  return close_generation_file(descriptor, is_whole, path);
}

// A store through a mapping would be SIGBUS on a full disk that copies on write.
Status raise_generation(const std::string& node_directory) {
  const std::string path = generation_path(node_directory);
  const int descriptor = base::open_file(path, O_RDWR | O_NOFOLLOW);
  uint64_t generation = 0;
  const bool is_read = descriptor >= 0 && ::pread(descriptor, &generation, kGenerationBytes, 0) >= 0;
  generation++;
  return close_generation_file(
      descriptor, is_read && ::pwrite(descriptor, &generation, kGenerationBytes, 0) == kGenerationBytes,
      path);
}

GenerationView::GenerationView(const std::string& node_directory) : path_(generation_path(node_directory)) {}

GenerationView::~GenerationView() {
  for (void* address : mapped_) ::munmap(address, kGenerationBytes);
}

Status GenerationView::refresh(const HeldDirectory::Place& directory) {
  const std::string path = generation_path(directory.path);
  const MutexLock lock(mutex_);
  struct stat file {};
  if (::fstatat(directory.base, path.c_str(), &file, 0) != 0 || file.st_ino == inode_ ||
      file.st_size < kGenerationBytes)
    return Status::ok();
  mapped_.reserve(mapped_.size() + 1);
  const int descriptor = base::open_file_at(directory.base, path, O_RDONLY | O_NOFOLLOW);
  void* address =
      descriptor < 0 ? MAP_FAILED : ::mmap(nullptr, kGenerationBytes, PROT_READ, MAP_SHARED, descriptor, 0);
  DQLITE_TRY(close_generation_file(descriptor, address != MAP_FAILED, path_));
  mapped_.push_back(address);
  inode_ = file.st_ino;
  number_ = static_cast<const std::atomic<uint64_t>*>(address);
  return Status::ok();
}

Presence::Presence(const std::string& node_directory) : path_(generation_path(node_directory)) {}

void Presence::announce(Rank rank) {
  hold(rank == Rank::kAbsent ? std::nullopt : std::optional(static_cast<off_t>(rank)));
}

void Presence::announce(ResignationCause cause) {
  hold(kResignationBytes + static_cast<off_t>(cause));
}

void Presence::announce_volunteer(bool is_volunteer) {
  hold(is_volunteer ? std::optional(kVolunteerByte) : std::nullopt);
  if (!is_volunteer) file_.reset();
}

void Presence::hold(std::optional<off_t> byte) {
  struct stat file {};
  if (!file_ || !file_->is_ours() || ::fstat(file_->number(), &file) != 0 || file.st_nlink == 0) {
    const base::NoFork no_fork;
    file_.reset();
    byte_.reset();
    const int descriptor = byte ? base::open_file(path_, O_RDONLY | O_NOFOLLOW) : -1;
    if (descriptor < 0) return;
    file_.emplace(descriptor);
  }
  if (byte == byte_) return;
  lock_byte(file_->number(), byte, F_RDLCK);
  lock_byte(file_->number(), byte_, F_UNLCK);
  byte_ = byte;
}

}  // namespace dqlite::extension
