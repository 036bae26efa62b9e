// The results of a node's periodic health check: faults of its files, the commit rates of the last minutes for its
// status page, and the warnings that are in the event log already.
//
// One thread at a time calls the updating methods. Any thread may call the others.
#pragma once

#include <atomic>
#include <deque>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "codec/base/clock.h"
#include "codec/base/threads/mutex.h"
#include "extension/node/deleted_files.h"
#include "extension/node/health/health.h"
#include "extension/node/health/warning_delay.h"
#include "vfs/access/host_access.h"
#include "vfs/replica/node_storage.h"

namespace dqlite::extension {

class NodeMonitor {
 public:
  static constexpr std::chrono::seconds kInterval{5};
  static constexpr size_t kSamples = 60;

  struct Sample {
    double commits_per_second = 0;      // of the whole cluster, as this node has applied them
    std::optional<double> commit_ms{};  // the mean of the COMMITs through this node, if there were any
  };

  // Does nothing if the last sample is younger than kInterval.
  void take_sample(vfs::HostAccess& access, vfs::LogApplier& applier, bool is_caught_up);
  // Checks some of the files, in rotation, and the names of all if the directory has changed.
  void check_files(vfs::DatabaseDirectory& databases);
  // Logs the warnings that have become due since the last call.
  void log_warnings(vfs::DatabaseDirectory& databases, const Health& health);
  // Has dqlite-run say once that this replica was removed, because no operator has ordered that.
  void report_removal(const raft::NodeStatus& status);
  // Has dqlite-run say once that no member can provide a database.
  void report_losses(vfs::DatabaseDirectory& databases, vfs::Repairer& repairer, const HealthFacts& facts);

  // Warns once, through dqlite-run, that the cluster undoes the return to an older directory. Any thread.
  void report_rollback(const std::string& directory, const raft::NodeStatus& status);

  // The oldest comes first.
  [[nodiscard]] std::vector<Sample> history();
  // Adds what is wrong with the node's directory and its databases.
  void add_facts(vfs::DatabaseDirectory& databases, vfs::Repairer& repairer, HealthFacts& facts) const;

 private:
  struct Counters {
    Deadline at;
    bool is_caught_up = false;
    uint64_t transactions = 0;
    uint64_t commits = 0;
    uint64_t commit_us = 0;
  };

  void scan_names(vfs::Catalog& catalog, Deadline deadline);

  std::optional<Counters> counters_;  // at the last sample
  std::set<std::string> troubles_;    // those of the last check, without their amounts
  WarningDelay warning_delay_;
  DirectoryWatch directory_watch_;
  Deadline next_scan_{};
  bool has_reported_removal_ = false;
  std::set<std::string> reported_losses_;
  std::string last_checked_;
  std::vector<vfs::SharedDatabase> troubled_;  // owned here, so that they stay among the recent databases
  std::atomic<bool> has_reported_rollback_{false};
  std::atomic<bool> has_directory_{true};
  mutable std::atomic<bool> has_data_{
      false};  // it never becomes false again, and asking for it lists all databases
  Mutex mutex_;
  std::deque<Sample> history_ DQLITE_GUARDED_BY(mutex_);
};

// True if neither this node nor a member that it can reach has a usable copy.
bool is_lost(vfs::Repairer& repairer, vfs::Database& database, const raft::NodeStatus& status);

// Returns who has held a write lock for more than a second, or an empty text.
std::string long_writers(vfs::DatabaseDirectory& databases);

}  // namespace dqlite::extension
