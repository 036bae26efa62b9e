#include "extension/node_monitor.h"

#include <algorithm>
#include <new>
#include <numeric>
#include <utility>

#include "codec/base/event_log.h"
#include "extension/node_condition.h"
#include "extension/running_node.h"

namespace dqlite::extension {
namespace {

// A trouble that goes on stays the same, although its sentence counts seconds or bytes.
std::string without_numbers(std::string sentence) {
  std::erase_if(sentence, [](char c) { return c >= '0' && c <= '9'; });
  return sentence;
}

}  // namespace

void NodeMonitor::look(RunningNode& node) {
  try {
    take_sample(node);
    if (base::is_logging()) report_troubles(node);
  } catch (const std::bad_alloc&) {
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
  const Counters now{Clock::now(), node.node().durable_index(),
                     std::accumulate(buckets.begin(), buckets.end(), uint64_t{0}), statistics.total_us()};
  const std::optional<Counters> before = std::exchange(counters_, now);
  if (!before) return;
  // What a node replays or is sent at its start was committed earlier.
  const uint64_t entries =
      before->index == 0 || !node.node().is_caught_up() ? 0 : now.index - std::min(before->index, now.index);
  Sample sample{static_cast<double>(entries) / std::chrono::duration<double>(now.at - before->at).count()};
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
    const std::string kind = words + without_numbers(sentence);
    troubles.insert(kind);
    if (!troubles_.contains(kind))
      base::log_event(base::Level::kWarning, words, {{key, sentence}, {"node", node.directory()}});
  };
  report("a write turn is held for long", "by", long_writers(node));
  for (const std::string& warning : warnings_of(node, node.node().status()))
    report("the node needs attention", "why", warning);
  troubles_ = std::move(troubles);
}

}  // namespace dqlite::extension
