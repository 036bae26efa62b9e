// Notices a series: this process commits one transaction right after the other, and no other process writes
// in between. It then asks for the next write turn together with each COMMIT, which saves a round trip.
// Others pay for that once, when the series ends. Pure; not thread-safe.
#pragma once

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstdint>

#include "codec/base/clock.h"

namespace dqlite::vfs {

class Series {
 public:
  static constexpr int kShortest = 8;
  // The longest pause between two transactions. Tests change it.
  static inline std::atomic<int> pause_ms{2};

  // Called before a COMMIT. `asked_at`: when its turn was wanted. `newest`: the log index on which it stands.
  // True: it is part of a series.
  bool goes_on(const void* database, Deadline asked_at, uint64_t newest) {
    const bool follows = database == database_ && newest == index_ && asked_at >= ended_at_ &&
                         asked_at < ended_at_ + std::chrono::milliseconds(pause_ms.load());
    length_ = follows ? std::min(length_ + 1, kShortest) : 1;
    database_ = database;
    return length_ == kShortest;
  }
  void committed(uint64_t index, Deadline now) {
    index_ = index;
    ended_at_ = now;
  }

 private:
  const void* database_ = nullptr;
  uint64_t index_ = 0;
  Deadline ended_at_;
  int length_ = 0;
};

}  // namespace dqlite::vfs
