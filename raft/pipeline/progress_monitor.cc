#include "raft/pipeline/progress_monitor.h"

#include <algorithm>

namespace dqlite::raft {

namespace {

// Bounds the memory of a member that is stuck. Later arrivals count as part of the last one, so they look
// older than they are.
constexpr size_t kMostArrivals = 1024;

}  // namespace

void ProgressMonitor::tick(const Sample& sample) {
  now_++;
  const bool log_stalls = sample.is_writing && sample.written_token == previous_.written_token;
  log_stall_ticks_ = log_stalls ? log_stall_ticks_ + 1 : 0;
  const bool apply_stalls = sample.applied < sample.applicable && sample.applied == previous_.applied;
  apply_stall_ticks_ = apply_stalls ? apply_stall_ticks_ + 1 : 0;
  update_backlog(sample);
  previous_ = sample;
}

void ProgressMonitor::update_backlog(const Sample& sample) {
  // A new leader may have truncated the log.
  while (!backlog_.empty() && backlog_.back().first > sample.known) backlog_.pop_back();
  if (!backlog_.empty()) backlog_.back().last = std::min(backlog_.back().last, sample.known);
  while (!backlog_.empty() && backlog_.front().last <= sample.applied) backlog_.pop_front();
  const Index recorded = backlog_.empty() ? sample.applied : backlog_.back().last;
  if (sample.known <= recorded) return;
  if (backlog_.size() < kMostArrivals) {
    backlog_.push_back({recorded + 1, sample.known, now_});
  } else {
    backlog_.back().last = sample.known;
  }
}

}  // namespace dqlite::raft
