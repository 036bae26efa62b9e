#include "raft/pipeline/progress_monitor.h"

#include <algorithm>
#include <utility>

namespace dqlite::raft {

namespace {

// Bounds the memory of a member that is stuck. Later arrivals count as part of the last one, so they look
// older than they are.
constexpr size_t kMostArrivals = 1024;

// Times for a member with corrupt data, in shortest election time-outs: how long it leaves it to others to
// lead, and how often it tries to hand leadership over. No member can write during such an attempt.
constexpr int kLongestWithoutLeader = 20;
constexpr int kHandOverRetryFactor = 60;

// Times in shortest election time-outs: for which the applier may finish nothing, and for which a member may be
// unfit to lead before it hands over. Shorter ones would move leadership for a large transaction, or for space
// that the log gives back by itself.
constexpr int kLongestApplyStall = 10;
constexpr int kLongestUnfit = 2;

// Time in shortest election time-outs after which an unfit leader tells its followers. It has handed over by
// then if it can; a shorter time would take all nodes out of a balancer meanwhile.
constexpr int kUnfitReportedAfter = 6;

// A disk is slow after this many late commits, over this many shortest election timeouts. With less, one stall or one
// large transaction would move leadership.
constexpr int kLateCommitsOfSlowDisk = 20;
constexpr uint64_t kSlowDiskAfter = 20;
// Shortest election timeouts without a commit after which that finding expires.
constexpr uint64_t kSlowDiskExpiry = 600;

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

void SlowDiskMonitor::tick(Index commit, Index durable) {
  if (commit_rose_at_ == now_)
    late_count_ = std::clamp(late_count_ + (durable < commit_ ? 1 : -1), 0, 2 * kLateCommitsOfSlowDisk);

  now_++;
  if (std::exchange(commit_, commit) != commit) commit_rose_at_ = now_;
  if (now_ > commit_rose_at_ + kSlowDiskExpiry * election_ticks_) late_count_ = 0;
  if (late_count_ == 0) late_since_ = now_;
}

bool SlowDiskMonitor::is_slow() const {
  return late_count_ >= kLateCommitsOfSlowDisk &&
         commit_rose_at_ >= late_since_ + kSlowDiskAfter * election_ticks_;
}

void FitnessMonitor::tick(const Sample& sample) {
  const bool applier_hangs = std::cmp_greater(sample.apply_stall_ticks, kLongestApplyStall * election_ticks_);
  const bool is_unfit = sample.fitness == Fitness::kUnfit || sample.is_disk_full || applier_hangs;
  unfit_ticks_ = is_unfit ? unfit_ticks_ + 1 : 0;
  blocked_ticks_ = is_unfit || sample.fitness == Fitness::kWaiting ? blocked_ticks_ + 1 : 0;
  const bool is_long_unfit = unfit_ticks_ > kLongestUnfit * election_ticks_;
  gives_way_ =
      (sample.is_corrupt || is_long_unfit || sample.is_long_short_of_space) && sample.has_other_voters;
  unled_ticks_ = gives_way_ && !sample.hears_leader ? unled_ticks_ + 1 : 0;
  retry_ticks_ = gives_way_ && retry_ticks_ > 0 ? retry_ticks_ - 1 : 0;
}

bool FitnessMonitor::may_campaign() const {
  return !gives_way_ || unled_ticks_ > kLongestWithoutLeader * election_ticks_;
}

bool FitnessMonitor::begin_hand_over() {
  if (!gives_way_ || retry_ticks_ > 0) return false;
  retry_ticks_ = kHandOverRetryFactor * election_ticks_;
  return true;
}

void FitnessMonitor::hand_over_refused() {
  retry_ticks_ = std::min(retry_ticks_, election_ticks_ + 1);  // the current tick does not count
}

bool FitnessMonitor::is_long_blocked() const {
  return blocked_ticks_ > kUnfitReportedAfter * election_ticks_;
}

}  // namespace dqlite::raft
