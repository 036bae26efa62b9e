// Memory that several processes map, and a futex in it. It has no name, so nothing is left when they are
// gone. A forked child does not inherit it: what it wrote there would count as its parent's [G18].
#pragma once

#include <atomic>
#include <cstddef>
#include <span>
#include <string>

#include "codec/base/clock.h"
#include "codec/base/status.h"
#include "vfs/link/held_descriptor.h"

namespace dqlite::vfs {

class SharedMemory {
 public:
  // Returns memory of zeros that cannot shrink. Where a sandbox refuses that, a file in `directory`.
  static Result<HeldDescriptor> create(size_t size, const std::string& directory);
  // Maps all of it, or only the first `least` bytes if the process is short of address space. Only the first
  // `writable` can be written.
  static Result<SharedMemory> map(const HeldDescriptor& descriptor, size_t least, size_t writable = SIZE_MAX);

  SharedMemory(SharedMemory&& other) noexcept;
  SharedMemory& operator=(SharedMemory&&) = delete;
  ~SharedMemory();

  [[nodiscard]] size_t size() const { return bytes_.size(); }
  template <typename T>
  [[nodiscard]] T& as() const {
    return *reinterpret_cast<T*>(bytes_.data());
  }
  // The items that follow a `Head`.
  template <typename Head, typename T>
  [[nodiscard]] std::span<T> after() const {
    if (bytes_.size() < sizeof(Head)) return {};
    return {reinterpret_cast<T*>(bytes_.data() + sizeof(Head)), (bytes_.size() - sizeof(Head)) / sizeof(T)};
  }
  // Returns the whole pages of memory within `part` to the system. All processes then read zeros there.
  static void free_pages(std::span<uint8_t> part);
  // Lets go of the memory, and leaves `kept` zeros at its address for threads that still read it.
  void discard(size_t kept);

  // An event count: the lowest bit of `word` says that somebody waits. A waiter takes a token, checks its
  // condition once more, and sleeps until the first `wake` after the token.
  static uint32_t prepare_wait(std::atomic<uint32_t>& word) { return word.fetch_or(1) | 1; }
  static void wait(std::atomic<uint32_t>& word, uint32_t token, Deadline deadline);
  static void wake(std::atomic<uint32_t>& word);

 private:
  explicit SharedMemory(std::span<uint8_t> bytes) : bytes_(bytes) {}

  std::span<uint8_t> bytes_;
};

}  // namespace dqlite::vfs
