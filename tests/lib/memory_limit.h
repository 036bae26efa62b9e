// Sizes the buffers of this process as in a cgroup with a memory limit, for as long as the object exists.
#pragma once

#include "codec/base/system/memory_budget.h"

class MemoryLimit {
 public:
  explicit MemoryLimit(uint64_t bytes) : before_(dqlite::base::memory_limit.exchange(bytes)) {}
  ~MemoryLimit() { dqlite::base::memory_limit = before_; }
  MemoryLimit(const MemoryLimit&) = delete;
  MemoryLimit& operator=(const MemoryLimit&) = delete;

 private:
  const uint64_t before_;
};
