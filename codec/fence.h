// Names one run of a program under `dqlite-run --single`. The leader appends a transaction of that program only while the run
// holds its lock (raft/locks/README.md). Plain data.
#pragma once

#include <cstdint>

namespace dqlite::codec {

struct Fence {
  uint64_t epoch = 0;  // the index of the entry that granted the lock; 0 for a process without a lock
  // The random number of the run's claim. A restored cluster uses indexes again, so the epoch alone could be valid there.
  uint64_t claim = 0;

  [[nodiscard]] bool is_set() const { return epoch != 0; }
  bool operator==(const Fence&) const = default;
  static void fields(auto& m, auto& each) { each(m.epoch, m.claim); }
};

}  // namespace dqlite::codec
