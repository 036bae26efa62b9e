// Names one grant of a lock: to a run under `dqlite-run --single`, or to a connection. The leader appends a transaction of the holder
// only while that grant is current (raft/locks/README.md). Plain data.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "codec/base/status.h"

namespace dqlite::codec {

struct Fence {
  uint64_t epoch = 0;  // the index of the entry that granted the lock; 0 for a process without a lock
  // The random number of the holder's claim. A restored cluster uses indexes again, so the epoch alone could be valid there.
  uint64_t claim = 0;

  [[nodiscard]] bool is_set() const { return epoch != 0; }
  bool operator==(const Fence&) const = default;
  static void fields(auto& m, auto& each) { each(m.epoch, m.claim); }
};

// Returns the error for a transaction whose fence is not current. The text must never change, because a connection recognizes the
// refusal of its own lock by it, also from a leader of another version (vfs/sqlite/lock_claim.h).
inline Status fenced_off(const Fence& fence) {
  return {Code::kRefused, "this program has lost its --single lock (epoch " + std::to_string(fence.epoch) +
                              "), so another instance may be running; the program must exit"};
}

// All fences of one transaction.
struct Fences {
  Fence first{};  // the only one that version 0.37.0 checks
  std::vector<Fence> further{};

  // Ignores a fence that is not set.
  void add(const Fence& fence) {
    if (!first.is_set()) {
      first = fence;
    } else if (fence.is_set() && fence != first) {
      further.push_back(fence);
    }
  }

  // Returns the first error that `check_one` returns for a fence.
  Status check(const auto& check_one) const {
    if (first.is_set()) DQLITE_TRY(check_one(first));
    for (const Fence& fence : further) DQLITE_TRY(check_one(fence));
    return Status::ok();
  }
};

}  // namespace dqlite::codec
