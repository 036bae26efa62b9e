#include "raft/reads/delay_meter.h"

#include <algorithm>
#include <utility>

namespace dqlite::raft {

bool DelayMeter::Times::is_late(Clock::duration noise) const {
  // A few entries vary more than many, so the margin counts one more. Without its limit, the many quick entries between two pauses of
  // a member would excuse the pauses.
  constexpr Clock::duration kLargestMargin = Clock::duration(kPeriod) / 2;
  const Clock::duration margin = (entries + 1) * kMarginPerEntry;
  return excess() > std::min(margin, kLargestMargin) + entries * noise;
}

bool DelayMeter::Marks::judge(const Period& period, Clock::duration noise, Deadline now) {
  const bool has_stall = period.worst.is_stall(noise);
  if (has_stall) kept_until = now + kStallMemory;

  const bool is_late = has_stall || period.all.is_late(noise);
  if (is_late) {
    count = std::min(count + 1, kMostMarks);
  } else if (now >= kept_until) {
    count = std::max(count - 1, 0);
  }

  is_refused = count >= kRefusedMarks || (is_refused && count > 0);
  return is_late;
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
  period_.all.entries += times.entries;
  period_.all.of_majority += times.of_majority;
  period_.all.delay += times.delay;
  if (times.excess() > period_.worst.excess()) period_.worst = times;

  update_jitter(times.of_majority);
  forgets_at_ = now + kMemory;
}

// The jitter is a moving mean of the differences between consecutive times.
void DelayMeter::update_jitter(Clock::duration of_majority) {
  constexpr int kEntriesOfMean = 8;
  const Clock::duration previous = std::exchange(last_of_majority_, of_majority);
  // Without this limit, one large transaction would hide a slow member for many entries.
  const Clock::duration largest = kJittersOfNoise * jitter_ + kMarginPerEntry;
  const Clock::duration difference = std::min(std::chrono::abs(of_majority - previous), largest);

  jitter_ += (difference - jitter_) / kEntriesOfMean;
}

std::optional<Clock::duration> DelayMeter::present_delay() const {
  if (period_.all.entries == 0) return std::nullopt;
  return period_.all.delay / period_.all.entries;
}

std::optional<bool> DelayMeter::is_punctual() const {
  if (marks_.count > 0 || period_.worst.is_stall() || period_.all.is_late()) return false;

  const bool is_measured = delay_.has_value() || period_.all.entries >= kFewestEntries;
  if (!is_measured) return std::nullopt;
  return true;
}

void DelayMeter::judge(Clock::duration common_delay, Deadline now) {
  if (now >= forgets_at_) return forget();
  const bool has_stall = period_.worst.is_stall();
  if (period_.all.entries < kFewestEntries && !has_stall) return;

  const bool is_late = marks_.judge(period_, {}, now);
  marks_beyond_noise_.judge(period_, std::max(kJittersOfNoise * jitter_, common_delay), now);
  is_slow_ = marks_.is_refused && (is_slow_ || marks_beyond_noise_.is_refused);

  if (is_late || !marks_.is_refused) delay_ = has_stall ? period_.worst.delay : present_delay();
  period_ = {};
}

void DelayMeter::forget() {
  period_ = {};
  marks_ = marks_beyond_noise_ = {};
  is_slow_ = false;
  delay_.reset();
}

}  // namespace dqlite::raft
