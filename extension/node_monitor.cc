#include "extension/node_monitor.h"

#include <algorithm>
#include <exception>
#include <numeric>
#include <utility>

#include "codec/base/event_log.h"
#include "extension/node_health.h"
#include "extension/running_node.h"

namespace dqlite::extension {
namespace {

// A trouble that goes on stays the same, although its sentence counts seconds or megabytes.
std::string without_amounts(const std::string& sentence) {
  std::string kept;
  for (size_t at = 0; at < sentence.size();) {
    const size_t end = std::min(sentence.find_first_not_of("0123456789", at), sentence.size());
    const std::string_view rest = std::string_view(sentence).substr(end);
    const bool is_amount = rest.starts_with(" s") || rest.starts_with(" ms") || rest.starts_with(" MB");
    const size_t from = is_amount ? end : at;
    kept += sentence.substr(from, end + 1 - from);
    at = end + 1;
  }
  return kept;
}

}  // namespace

void NodeMonitor::look(RunningNode& node) {
  try {
    take_sample(node);
    if (base::is_logging()) report_troubles(node);
  } catch (const std::exception&) {
    // The next look makes up for it.
  }
}

std::vector<NodeMonitor::Sample> NodeMonitor::history() {
  std::lock_guard lock(mutex_);
  return {history_.begin(), history_.end()};
}

void NodeMonitor::take_sample(RunningNode& node) {
  if (counters_ && Clock::now() < counters_->at + kInterval) return;
  const vfs::CommitStatistics& statistics = node.access().statistics();
  const vfs::CommitStatistics::Buckets buckets = statistics.buckets();
  const Counters now{Clock::now(), node.node().is_caught_up(), node.databases().applied_transactions(),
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
  std::lock_guard lock(mutex_);
  history_.push_back(sample);
  if (history_.size() > kSamples) history_.pop_front();
}

void NodeMonitor::report_troubles(RunningNode& node) {
  std::set<std::string> troubles;
  const auto report = [&](const char* words, const char* key, const std::string& sentence) {
    if (sentence.empty()) return;
    const std::string kind = words + without_amounts(sentence);
    troubles.insert(kind);
    if (!troubles_.contains(kind))
      base::log_event(base::Level::kWarning, words, {{key, sentence}, {"node", node.directory()}});
  };
  report("a write turn is held for long", "by", long_writers(node));
  const Health health = assess_health(health_facts(node));
  for (const std::string& warning : health.warnings) report("the node needs attention", "why", warning);
  troubles_ = std::move(troubles);
}

}  // namespace dqlite::extension
