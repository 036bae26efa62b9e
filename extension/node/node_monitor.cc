#include "extension/node/node_monitor.h"

#include <algorithm>
#include <numeric>
#include <utility>

#include "codec/base/event_log.h"
#include "codec/base/node_files.h"
#include "extension/node/node_condition.h"

namespace dqlite::extension {
namespace {

// A deleted database file that is written anew within this time is no fault. The reader thread waits meanwhile.
constexpr std::chrono::milliseconds kRewriteTime{200};

// Returns the message without its seconds and megabytes, so that a lasting warning is logged only once.
std::string without_amounts(const std::string& message) {
  std::string kept;
  for (size_t at = 0; at < message.size();) {
    const size_t end = std::min(message.find_first_not_of("0123456789", at), message.size());
    const std::string_view rest = std::string_view(message).substr(end);
    const bool is_amount = rest.starts_with(" s") || rest.starts_with(" ms") || rest.starts_with(" MB");
    const size_t from = is_amount ? end : at;
    kept += message.substr(from, end + 1 - from);
    at = end + 1;
  }
  return kept;
}

}  // namespace

std::vector<NodeMonitor::Sample> NodeMonitor::history() {
  const MutexLock lock(mutex_);
  return {history_.begin(), history_.end()};
}

std::vector<std::string> NodeMonitor::file_faults() {
  const MutexLock lock(mutex_);
  return file_faults_;
}

void NodeMonitor::check_files(vfs::DatabaseSet& databases) {
  std::vector<std::string> faults;
  const Deadline deadline = Clock::now() + kRewriteTime;
  for (const vfs::SharedDatabase& database : databases.databases()) {
    if (const Status checked = database->file_watcher().check(deadline); !checked)
      faults.push_back(checked.message());
  }
  // Otherwise only the next write to the log would find that out.
  if (const std::string& directory = databases.paths().node_directory;
      base::inode_at(directory + "/identity") == 0)
    faults.push_back(directory +
                     " was deleted or moved while the node was running; move it back, or stop the process");
  const MutexLock lock(mutex_);
  file_faults_ = std::move(faults);
}

void NodeMonitor::take_sample(vfs::HostAccess& access, vfs::DatabaseSet& databases, bool is_caught_up) {
  if (counters_ && Clock::now() < counters_->at + kInterval) return;
  const vfs::CommitStatistics& statistics = access.statistics();
  const vfs::CommitStatistics::Buckets buckets = statistics.buckets();
  const Counters now{Clock::now(), is_caught_up, databases.applied_transactions(),
                     std::accumulate(buckets.begin(), buckets.end(), uint64_t{0}), statistics.total_us()};
  const std::optional<Counters> before = std::exchange(counters_, now);
  if (!before) return;
  // What a node replays after its start was committed earlier.
  const uint64_t transactions = before->is_caught_up ? now.transactions - before->transactions : 0;
  Sample sample{static_cast<double>(transactions) /
                std::chrono::duration<double>(now.at - before->at).count()};
  if (now.commits > before->commits) {
    sample.commit_ms = static_cast<double>(now.commit_us - before->commit_us) / 1000 /
                       static_cast<double>(now.commits - before->commits);
  }
  const MutexLock lock(mutex_);
  history_.push_back(sample);
  if (history_.size() > kSamples) history_.pop_front();
}

void NodeMonitor::log_warnings(vfs::DatabaseSet& databases, const Health& health) {
  std::set<std::string> troubles;
  const auto report = [&](const char* words, const char* key, const std::string& message) {
    if (message.empty()) return;
    const std::string kind = words + without_amounts(message);
    troubles.insert(kind);
    if (!troubles_.contains(kind))
      base::log_event(base::Level::kWarning, words, {{key, message}, {"node", databases.paths().directory}});
  };
  report("write lock held for a long time", "by", long_writers(databases));
  for (const std::string& warning : health.warnings) report("the node needs attention", "why", warning);
  troubles_ = std::move(troubles);
}

std::string long_writers(vfs::DatabaseSet& databases) {
  std::vector<std::string> writers;
  for (const vfs::SharedDatabase& database : databases.databases()) {
    const std::string holder = database->write_lock().long_holder();
    if (!holder.empty()) writers.push_back(database->name() + ": " + holder);
  }
  return joined(writers);
}

}  // namespace dqlite::extension
