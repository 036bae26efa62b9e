// The memory in which a host shows its node's read lease to its own readers and to its guests. Each host has its own, so the next
// host cannot extend a lease that it has not asked for. Any thread.
#pragma once

#include <atomic>
#include <memory>
#include <string>

#include "vfs/commit/read_lease_view.h"
#include "vfs/sharing/shared_memory.h"

namespace dqlite::vfs {

class SharedReadLease {
 public:
  // For a host. `directory`: see SharedMemory::create.
  static Result<std::unique_ptr<SharedReadLease>> create(const std::string& directory);
  // For a guest. `clock_offset`: see `narrow_clock_offset`.
  static Result<std::unique_ptr<SharedReadLease>> map(const HeldDescriptor& descriptor,
                                                      Clock::duration clock_offset);
  SharedReadLease(SharedMemory memory, Clock::duration clock_offset)
      : memory_(std::move(memory)), clock_offset_(clock_offset) {}

  [[nodiscard]] codec::ReadLease& lease() const { return memory_.as<codec::ReadLease>(); }
  [[nodiscard]] ReadLeaseView view(uint64_t host) const { return {&lease(), host, clock_offset_.load()}; }
  // Only in a host.
  [[nodiscard]] int descriptor() const { return descriptor_->number(); }
  // Takes the host's `boot_time` at a request, less this process's before it sent the request. The clocks differ by less.
  void narrow_clock_offset(Clock::duration offset) {
    if (offset < clock_offset_.load()) clock_offset_.store(offset);
  }

 private:
  const SharedMemory memory_;
  std::atomic<Clock::duration> clock_offset_;
  std::unique_ptr<HeldDescriptor> descriptor_;
};

}  // namespace dqlite::vfs
