// Counts the COMMITs that go through a node, by their duration and by their failures. Any thread; no lock.
#pragma once

#include <algorithm>
#include <array>
#include <atomic>
#include <cstdint>

#include "codec/base/clock.h"
#include "codec/base/status.h"

namespace dqlite::vfs {

class CommitStatistics {
 public:
  // The longest duration in each bucket but the last.
  static constexpr std::array<uint64_t, 15> kBoundsUs = {250,    500,     1000,    2500,    5000,
                                                         10000,  25000,   50000,   100000,  250000,
                                                         500000, 1000000, 2500000, 5000000, 10000000};
  using Buckets = std::array<uint64_t, kBoundsUs.size() + 1>;

  void count(const Status& outcome, Clock::duration duration) {
    if (!outcome) {
      failures_[static_cast<size_t>(outcome.code())].fetch_add(1, std::memory_order_relaxed);
      return;
    }
    const auto us = static_cast<uint64_t>(duration / std::chrono::microseconds(1));
    const auto bucket = std::lower_bound(kBoundsUs.begin(), kBoundsUs.end(), us) - kBoundsUs.begin();
    buckets_[static_cast<size_t>(bucket)].fetch_add(1, std::memory_order_relaxed);
    total_us_.fetch_add(us, std::memory_order_relaxed);
  }

  // These two are of the COMMITs that succeeded.
  [[nodiscard]] Buckets buckets() const {
    Buckets counts{};
    std::copy(buckets_.begin(), buckets_.end(), counts.begin());
    return counts;
  }
  [[nodiscard]] uint64_t total_us() const { return total_us_; }
  [[nodiscard]] uint64_t failures(Code code) const { return failures_[static_cast<size_t>(code)]; }

 private:
  std::array<std::atomic<uint64_t>, kBoundsUs.size() + 1> buckets_{};
  std::atomic<uint64_t> total_us_{0};
  std::array<std::atomic<uint64_t>, static_cast<size_t>(Code::kPoisoned) + 1> failures_{};
};

}  // namespace dqlite::vfs
