#include "vfs/os/file_pin.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <cerrno>
#include <charconv>
#include <climits>

#include "codec/base/fork.h"
#include "codec/base/node_files.h"
#include "vfs/os/posix_file.h"

namespace dqlite::vfs {
namespace {

std::atomic<size_t> pin_count{0};
std::atomic<size_t> known_pin_limit{0};

// Leaves the other half to the application, whose allocations fail when no mapping is left.
size_t pin_limit() {
  if (known_pin_limit != 0) return known_pin_limit;
  size_t mappings = 65530;  // the kernel's default
  if (const int setting = base::open_file("/proc/sys/vm/max_map_count", O_RDONLY); setting >= 0) {
    std::array<char, 24> text{};
    const ssize_t size = ::read(setting, text.data(), text.size());
    if (size > 0) std::from_chars(text.data(), text.data() + size, mappings);
    base::close_file(setting);
  }
  return known_pin_limit = mappings / 2;
}

// Returns how many bytes could be copied. Lets the kernel read `from`: where this process would get SIGBUS, the
// kernel returns EFAULT.
size_t copy_through(const std::array<int, 2>& pipe, const uint8_t* from, std::span<uint8_t> out) {
  size_t done = 0;
  while (done < out.size()) {
    const size_t within_page = PIPE_BUF - reinterpret_cast<uintptr_t>(from + done) % PIPE_BUF;
    const ssize_t size = ::write(pipe[1], from + done, std::min(within_page, out.size() - done));
    if (size <= 0 || ::read(pipe[0], &out[done], static_cast<size_t>(size)) != size) break;
    done += static_cast<size_t>(size);
  }
  return done;
}

}  // namespace

std::unique_ptr<FilePin> FilePin::of(int descriptor) {
  if (pin_count >= pin_limit()) return nullptr;
  auto pin = std::make_unique<FilePin>();
  const base::NoFork no_fork;
  void* const address = ::mmap(nullptr, pin->size_, PROT_READ, MAP_SHARED, descriptor, 0);
  if (address == MAP_FAILED) return nullptr;
  pin->address_ = address;
  pin_count++;
  if (::madvise(address, pin->size_, MADV_DONTFORK) != 0) pin.reset();
  return pin;
}

FilePin::~FilePin() {
  if (address_ == nullptr) return;
  ::munmap(address_, size_);
  pin_count--;
}

bool FilePin::resize(size_t size) {
  void* const moved = ::mremap(address_, size_, size, MREMAP_MAYMOVE);
  if (moved == MAP_FAILED) return false;
  address_ = moved;
  size_ = size;
  return true;
}

Result<size_t> FilePin::read(uint64_t offset, std::span<uint8_t> out, const std::string& path) {
  if (out.empty()) return size_t{0};
  const auto no_resources = [&](const char* call) {
    return Status(Code::kFull, failed_call(call, path, errno).message());
  };
  if (!resize(offset + out.size())) return no_resources("mremap");
  std::array<int, 2> pipe{};
  if (base::open_with_reserve([&] { return ::pipe2(pipe.data(), O_CLOEXEC | O_NONBLOCK); }) != 0)
    return no_resources("a pipe for the read");
  const size_t done = copy_through(pipe, static_cast<const uint8_t*>(address_) + offset, out);
  for (const int end : pipe) base::close_file(end);
  (void)resize(1);
  return done;
}

}  // namespace dqlite::vfs
