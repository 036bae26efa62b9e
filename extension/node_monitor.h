// Looks at a running node once a second: keeps the figures of the last minutes for its page, and tells the
// operator's log of troubles that last.
//
// One thread at a time calls `look`; any thread may call `history`.
#pragma once

#include <deque>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "codec/base/clock.h"

namespace dqlite::extension {

class RunningNode;

class NodeMonitor {
 public:
  static constexpr std::chrono::seconds kInterval{5};
  static constexpr size_t kSamples = 60;

  struct Sample {
    double commits_per_second = 0;      // of the whole cluster, as this node has applied them
    std::optional<double> commit_ms{};  // the mean of the COMMITs through this node, if there were any
  };

  void look(RunningNode& node);
  // The oldest comes first.
  [[nodiscard]] std::vector<Sample> history();

 private:
  struct Counters {
    Deadline at;
    bool is_caught_up = false;
    uint64_t transactions = 0;
    uint64_t commits = 0;
    uint64_t commit_us = 0;
  };

  void take_sample(RunningNode& node);
  void report_troubles(RunningNode& node);

  std::optional<Counters> counters_;  // at the last sample
  std::set<std::string> troubles_;    // those of the last look, without their amounts
  std::mutex mutex_;                  // guards history_
  std::deque<Sample> history_;
};

}  // namespace dqlite::extension
