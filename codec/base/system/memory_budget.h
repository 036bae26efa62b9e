// Sizes the buffers of this process by its memory limit, which comes from the machine or from a cgroup.
//
// Each buffer has a full size, which it gets without a limit and from kAmpleMemory on. Under a lower limit, all buffers
// shrink in proportion, so that together they take the same share of it. Any thread; nothing here takes a lock.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <string>

namespace dqlite::base {

constexpr uint64_t kAmpleMemory = 1 << 30;
// Buffers shrink no further below this limit, because they would save little and cost many checkpoints.
constexpr uint64_t kScarceMemory = 64 << 20;

// Returns the lowest of the machine's memory and the limits of this process's cgroup (v1 or v2) and its ancestors, in
// bytes, or UINT64_MAX if none can be read. `root` is put before /proc and /sys.
uint64_t read_memory_limit(const std::string& root = "");
// Returns the lowest limit on processes and threads in the same cgroups, or UINT64_MAX.
uint64_t read_task_limit(const std::string& root = "");

// The limit in bytes. The extension sets it before the process opens a node.
inline std::atomic<uint64_t> memory_limit{UINT64_MAX};

// True if buffers have less than their full size.
inline bool is_memory_limited() {
  return memory_limit.load(std::memory_order_relaxed) < kAmpleMemory;
}

// Returns the size of a buffer under `memory_limit`.
inline uint64_t memory_share(uint64_t full_bytes) {
  const uint64_t limit =
      std::clamp(memory_limit.load(std::memory_order_relaxed), kScarceMemory, kAmpleMemory);
  return full_bytes * limit / kAmpleMemory;
}

}  // namespace dqlite::base
