#include "vfs/sharing/shared_memory.h"

#include <fcntl.h>
#include <linux/futex.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <cerrno>
#include <climits>
#include <cstring>
#include <memory>
#include <optional>
#include <utility>

#include "codec/base/io/descriptor_table.h"
#include "codec/base/system/address_space.h"

namespace dqlite::vfs {
namespace {

Status no_shared_memory(int error) {
  return {Code::kFull, std::string("cannot set up shared memory: ") + std::strerror(error)};
}

// True if a mapping of `size` bytes leaves an eighth of a limited address space to the application.
bool has_room_for(size_t size) {
  const std::optional<size_t> limit = base::address_space_limit();
  if (!limit) return true;
  size += *limit / 8;
  void* probe = ::mmap(nullptr, size, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
  return probe != MAP_FAILED && ::munmap(probe, size) == 0;
}

}  // namespace

Result<HeldDescriptor> SharedMemory::create(size_t size, const std::string& directory) {
  int descriptor =
      base::open_descriptor([] { return ::memfd_create("dqlite", MFD_CLOEXEC | MFD_ALLOW_SEALING); });
  const bool is_file = descriptor < 0;
  if (is_file)
    descriptor = base::open_descriptor(
        [&] { return ::open(directory.c_str(), O_TMPFILE | O_RDWR | O_CLOEXEC, 0600); });
  if (descriptor < 0) return no_shared_memory(errno);
  HeldDescriptor held(descriptor);
  const auto length = static_cast<off_t>(size);
  // A hole in a file would be SIGBUS on a full disk.
  if ((is_file ? ::fallocate(descriptor, 0, 0, length) : ::ftruncate(descriptor, length)) != 0)
    return no_shared_memory(errno);
  if (!is_file) ::fcntl(descriptor, F_ADD_SEALS, F_SEAL_SHRINK | F_SEAL_SEAL);
  return held;
}

Result<SharedMemory> SharedMemory::map(const HeldDescriptor& descriptor, size_t least, size_t writable) {
  struct stat file {};
  if (::fstat(descriptor.number(), &file) != 0) return no_shared_memory(errno);
  auto size = static_cast<size_t>(file.st_size);
  if (size < least) return no_shared_memory(EINVAL);
  if (size > least && !has_room_for(size)) size = least;
  void* address = ::mmap(nullptr, size, PROT_READ | PROT_WRITE, MAP_SHARED, descriptor.number(), 0);
  if (address == MAP_FAILED) return no_shared_memory(errno);
  const std::span<uint8_t> bytes(static_cast<uint8_t*>(address), size);
  ::madvise(address, size, MADV_DONTFORK);
  ::madvise(address, size, MADV_DONTDUMP);  // others wait while a core file is written
  if (writable < size) ::mprotect(bytes.data() + writable, size - writable, PROT_READ);
  return SharedMemory(bytes);
}

SharedMemory::SharedMemory(SharedMemory&& other) noexcept : bytes_(std::exchange(other.bytes_, {})) {}

SharedMemory::~SharedMemory() {
  if (!bytes_.empty()) ::munmap(bytes_.data(), bytes_.size());
}

void SharedMemory::free_pages(std::span<uint8_t> part) {
  const auto page_bytes = static_cast<size_t>(::sysconf(_SC_PAGESIZE));
  void* start = part.data();
  size_t size = part.size();
  if (std::align(page_bytes, page_bytes, start, size) == nullptr) return;

  ::madvise(start, size - size % page_bytes, MADV_REMOVE);
}

void SharedMemory::discard(size_t kept) {
  if (kept < bytes_.size()) {
    ::munmap(bytes_.data() + kept, bytes_.size() - kept);
    bytes_ = bytes_.first(kept);
  }
  // A plain system call: sanitizers take mmap() for a write to memory that other threads read.
  ::syscall(SYS_mmap, bytes_.data(), bytes_.size(), PROT_READ | PROT_WRITE,
            MAP_FIXED | MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, off_t{0});
}

void SharedMemory::wait(std::atomic<uint32_t>& word, uint32_t token, Deadline deadline) {
  const int64_t left = std::chrono::nanoseconds(deadline - Clock::now()).count();
  const timespec timeout{left / std::nano::den, left % std::nano::den};
  if (left > 0) ::syscall(SYS_futex, &word, FUTEX_WAIT, token, &timeout);
}

void SharedMemory::wake(std::atomic<uint32_t>& word) {
  if ((word.load() & 1) == 0) return;
  word++;
  ::syscall(SYS_futex, &word, FUTEX_WAKE, INT_MAX);
}

}  // namespace dqlite::vfs
