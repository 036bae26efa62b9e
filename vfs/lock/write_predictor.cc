#include "vfs/lock/write_predictor.h"

#include <algorithm>
#include <cctype>

namespace dqlite::vfs {
namespace {

using std::chrono::microseconds;

constexpr size_t kTextThatCounts = 2000;  // bytes

constexpr int kAll = 65535;
// The share of refusals is a moving average over this many transactions. If it were shorter, or the limit lower, chance
// would make a kind lock first that has one refusal in a hundred. Thirteen refusals in a row exceed the limit.
constexpr int kRefusalWindow = 256;
constexpr int kManyRefused = kAll / 21;

// The counts of recent transactions are halved when their sum reaches this. If it were lower, chance would decide what
// a kind is taken for. If it were higher, a change in the application would be noticed later.
constexpr int kRecentTransactions = 64;
// Fewer transactions than this say nothing about their kind.
constexpr int kLeastEvidence = 4;

}  // namespace

size_t WritePredictor::fingerprint(const char* sql) {
  if (sql == nullptr) return 0;
  uint32_t hash = 2166136261;  // FNV-1a
  bool in_literal = false;
  for (size_t i = 0; i < kTextThatCounts && sql[i] != '\0'; i++) {
    const auto byte = static_cast<unsigned char>(sql[i]);
    if (byte == '\'') {
      in_literal = !in_literal;
    } else if (!in_literal && std::isdigit(byte) == 0 && std::isspace(byte) == 0 && byte != ';') {
      hash = (hash ^ byte) * 16777619;
    }
  }
  return 1 + hash % (std::tuple_size_v<decltype(stats_)> - 1);
}

Clock::duration WritePredictor::time_to_write(size_t fingerprint, const LockTimings& timings) const {
  return std::min<Clock::duration>(timings.max_think_time,
                                   2 * microseconds(stats_[fingerprint].think_time_us));
}

bool WritePredictor::nearly_always_writes(size_t fingerprint) const {
  const Stats& stats = stats_[fingerprint];
  return stats.recent_writers >= 8 * stats.recent_readers + kLeastEvidence;
}

bool WritePredictor::mostly_reads(size_t fingerprint) const {
  const Stats& stats = stats_[fingerprint];
  return stats.recent_readers >= 2 * stats.recent_writers + kLeastEvidence;
}

// Updates by two threads at once may count as one, here and below: an estimate is enough.
void WritePredictor::count_recent(Stats& stats, bool has_written) {
  int readers = stats.recent_readers;
  int writers = stats.recent_writers;
  if (readers + writers >= kRecentTransactions) {
    readers /= 2;
    writers /= 2;
  }

  stats.recent_readers = static_cast<uint8_t>(readers + (has_written ? 0 : 1));
  stats.recent_writers = static_cast<uint8_t>(writers + (has_written ? 1 : 0));
}

void WritePredictor::wrote(size_t fingerprint, Clock::duration think_time, const LockTimings& timings) {
  Stats& stats = stats_[fingerprint];
  stats.reads_left = kReadsUntilForgotten;
  count_recent(stats, true);
  const auto now = static_cast<uint32_t>(
      std::max<int64_t>(1, std::min(think_time, timings.max_think_time) / microseconds(1)));
  const uint32_t before = stats.think_time_us;
  stats.think_time_us = now > before ? now : before - (before - now) / 8;
  stats.usual_us = (7 * stats.usual_us + now) / 8;
  if (think_time >= timings.long_think_time)
    stats.pessimistic_left = 0;  // the average would take several more to tell
}

bool WritePredictor::wants_lock(size_t fingerprint, const LockTimings& timings) const {
  if (mostly_reads(fingerprint)) return false;

  const Stats& stats = stats_[fingerprint];
  const microseconds usual(stats.usual_us);
  if (stats.pessimistic_left != 0 && usual < timings.long_think_time) return true;

  return usual < timings.short_think_time.load();
}

void WritePredictor::went_without(size_t fingerprint, bool was_refused) {
  Stats& stats = stats_[fingerprint];
  if (stats.pessimistic_left != 0) return;  // it began before the period
  if (mostly_reads(fingerprint)) return;

  const int before = stats.refused;
  const int share = before + ((was_refused ? kAll : 0) - before) / kRefusalWindow;
  stats.refused = static_cast<uint16_t>(std::min(share, kManyRefused));
  if (!was_refused || share < kManyRefused) return;

  stats.pessimistic_left = kAll;  // `had_lock` limits its time
}

void WritePredictor::had_lock(size_t fingerprint, const LockTimings& timings) {
  Stats& stats = stats_[fingerprint];
  const int64_t left = std::min<int64_t>(stats.pessimistic_left,
                                         timings.max_pessimistic_period / microseconds(stats.usual_us + 1));
  stats.pessimistic_left = static_cast<uint16_t>(std::max<int64_t>(left, 1) - 1);
}

void WritePredictor::learn_from(const WritePredictor& other) {
  for (size_t i = 1; i < stats_.size(); i++) {
    if (writes_later(i) || !other.writes_later(i)) continue;
    stats_[i].think_time_us = other.stats_[i].think_time_us.load();
    stats_[i].usual_us = other.stats_[i].usual_us.load();
    stats_[i].refused = other.stats_[i].refused.load();
    stats_[i].pessimistic_left = other.stats_[i].pessimistic_left.load();
    stats_[i].recent_readers = other.stats_[i].recent_readers.load();
    stats_[i].recent_writers = other.stats_[i].recent_writers.load();
    stats_[i].reads_left = other.stats_[i].reads_left.load();
  }
}

void WritePredictor::only_read(size_t fingerprint) {
  Stats& stats = stats_[fingerprint];
  const uint8_t left = stats.reads_left;
  if (left != 0) stats.reads_left = static_cast<uint8_t>(left - 1);

  // Readers without writers must not contend for this memory.
  const bool is_settled = stats.recent_writers == 0 && stats.recent_readers >= kRecentTransactions / 2;
  if (!is_settled) count_recent(stats, false);
}

}  // namespace dqlite::vfs
