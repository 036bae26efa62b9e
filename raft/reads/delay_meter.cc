#include "raft/reads/delay_meter.h"

#include <algorithm>
#include <utility>

namespace dqlite::raft {

bool DelayMeter::Times::is_late() const {
  // A few entries vary more than many, so the margin counts one more. Without its limit, the many quick entries between two pauses of
  // a member would excuse the pauses.
  constexpr Clock::duration kLargestMargin = Clock::duration(kPeriod) / 2;
  const Clock::duration margin = (entries + 1) * kMarginPerEntry;
  return excess() > std::min(margin, kLargestMargin);
}

void DelayMeter::begin(Index entry, Deadline now) {
  if (!followed_) followed_ = {entry, now};
}

void DelayMeter::advance(Index commit, Index applied, Deadline now) {
  if (!followed_) return;

  // After an early commit, the member's report may come before the leader's own commit.
  const bool is_applied = applied >= followed_->entry;
  if (!followed_->committed_at && (is_applied || commit >= followed_->entry)) followed_->committed_at = now;
  if (!followed_->committed_at) return;

  // No COMMIT waits for longer than a lease lasts, so a member that is silent is charged that time once.
  const bool has_timed_out = now >= *followed_->committed_at + codec::kReadLeaseTime;
  if (!is_applied && !has_timed_out) return;

  if (const std::optional<Times> times = take_times(now)) count(*times, now);
}

void DelayMeter::cut_short(Deadline now) {
  const std::optional<Times> times = take_times(now);
  if (times && times->is_late()) count(*times, now);
}

// Stops following the entry, and returns its times if it is committed.
std::optional<DelayMeter::Times> DelayMeter::take_times(Deadline now) {
  const std::optional<Followed> followed = std::exchange(followed_, std::nullopt);
  if (!followed || !followed->committed_at) return std::nullopt;

  const Deadline committed_at = *followed->committed_at;
  return Times{.entries = 1,
               .of_majority = committed_at - followed->appended_at,
               .delay = std::min<Clock::duration>(now - committed_at, codec::kReadLeaseTime)};
}

void DelayMeter::count(const Times& times, Deadline now) {
  period_.entries += times.entries;
  period_.of_majority += times.of_majority;
  period_.delay += times.delay;
  forgets_at_ = now + kMemory;
  if (times.excess() < kStallMargin) return;

  stall_ = times.delay;
  keeps_marks_until_ = now + kStallMemory;
}

void DelayMeter::judge(Deadline now) {
  if (now >= forgets_at_) return forget();
  if (period_.entries < kFewestEntries && !stall_) return;

  const Times period = std::exchange(period_, {});
  const std::optional<Clock::duration> stall = std::exchange(stall_, std::nullopt);
  const bool is_late = stall.has_value() || period.is_late();
  if (is_late) {
    marks_ = std::min(marks_ + 1, kMostMarks);
  } else if (now >= keeps_marks_until_) {
    marks_ = std::max(marks_ - 1, 0);
  }

  is_slow_ = marks_ >= kSlowMarks || (is_slow_ && marks_ > 0);
  if (is_late || !is_slow_) delay_ = stall.value_or(period.delay / period.entries);
}

void DelayMeter::forget() {
  period_ = {};
  stall_.reset();
  marks_ = 0;
  is_slow_ = false;
  delay_.reset();
}

}  // namespace dqlite::raft
