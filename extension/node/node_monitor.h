// Looks at a running node once a second: checks that its files are in place, tells the consensus whether it is
// fit to lead, keeps the figures of the last minutes for its page, and tells the operator's log of troubles that
// last.
//
// One thread at a time calls `check`; any thread may call the other methods.
#pragma once

#include <deque>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "codec/base/clock.h"
#include "extension/node/health.h"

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

  void check(RunningNode& node);
  // The oldest comes first.
  [[nodiscard]] std::vector<Sample> history();
  // Returns what the last look found wrong with the node's files.
  [[nodiscard]] std::vector<std::string> file_faults();

 private:
  struct Counters {
    Deadline at;
    bool is_caught_up = false;
    uint64_t transactions = 0;
    uint64_t commits = 0;
    uint64_t commit_us = 0;
  };

  void take_sample(RunningNode& node);
  void check_files(RunningNode& node);
  void report_troubles(RunningNode& node, const Health& health);

  std::optional<Counters> counters_;  // at the last sample
  std::set<std::string> troubles_;    // those of the last look, without their amounts
  std::mutex mutex_;                  // guards what follows
  std::deque<Sample> history_;
  std::vector<std::string> file_faults_;
};

}  // namespace dqlite::extension
