// Predicts from its first statement whether a deferred transaction will write.
//
// The write of such a transaction is refused if what it has read was changed meanwhile, and many applications do not
// retry. But they send the same few statements again and again, on any connection. So a transaction whose first
// statement usually leads to a write can get the write lock before it reads [B1].
//
// That blocks other writers. So a transaction with a long think time, from its first read to its first write, reads
// without the lock. If its kind keeps conflicting, it locks first for a pessimistic period of thousands of transactions.
// The period ends at all only because the cause may have been temporary. If it was not, the next refusal begins another.
//
// A kind that mostly only reads, such as all requests of a web application, never locks first, because its readers would
// block the writers of all machines. WriterLimit reduces its conflicts instead.
//
// Any thread; no locks. The guests of a node have one in shared memory, so its layout is a format.
#pragma once

#include <array>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>

#include "vfs/lock/lock_timings.h"

namespace dqlite::vfs {

class WritePredictor {
 public:
  // Returns a nonzero hash of a statement that ignores literals, white space and semicolons, or 0 for null.
  static size_t fingerprint(const char* sql);

  [[nodiscard]] bool writes_later(size_t fingerprint) const {
    return fingerprint != 0 && stats_[fingerprint].reads_left != 0;
  }
  // True if any transaction of this kind has written, however long ago.
  [[nodiscard]] bool has_written(size_t fingerprint) const { return stats_[fingerprint].think_time_us != 0; }
  // True if several recent transactions of this kind have written, and hardly any has only read.
  [[nodiscard]] bool nearly_always_writes(size_t fingerprint) const;
  // True if more than two thirds of the recent transactions of this kind have only read.
  [[nodiscard]] bool mostly_reads(size_t fingerprint) const;
  // True if this kind mostly reads, but one of its recent transactions has written.
  [[nodiscard]] bool rarely_writes(size_t fingerprint) const {
    return stats_[fingerprint].recent_writers != 0 && mostly_reads(fingerprint);
  }
  // True during a pessimistic period.
  [[nodiscard]] bool is_pessimistic(size_t fingerprint) const {
    return stats_[fingerprint].pessimistic_left != 0;
  }
  // Notes that a transaction begins. True: it is the first of its kind.
  bool is_first(size_t fingerprint) {
    std::atomic<bool>& was_seen = stats_[fingerprint].was_seen;
    return !was_seen && !was_seen.exchange(true);
  }
  // True if such a transaction should get the write lock before it reads.
  [[nodiscard]] bool wants_lock(size_t fingerprint, const LockTimings& timings) const;
  // How long the transaction may take from its first read to its first write: twice what others that began
  // alike have taken.
  [[nodiscard]] Clock::duration time_to_write(size_t fingerprint, const LockTimings& timings) const;
  // Notes a first write. `think_time`: the time since the first read.
  void wrote(size_t fingerprint, Clock::duration think_time, const LockTimings& timings);
  void only_read(size_t fingerprint);
  // Notes that a transaction had no lock before it read, and whether its write was refused for that.
  void went_without(size_t fingerprint, bool was_refused);
  // Notes that a transaction had the lock before it read.
  void had_lock(size_t fingerprint, const LockTimings& timings);
  // Takes over what `other` knows of transactions that are not expected to write here.
  void learn_from(const WritePredictor& other);

 private:
  // After this many transactions in a row that only read, the next one is not expected to write. If higher, readers
  // block writers for longer. If lower, more writes are refused.
  static constexpr uint8_t kReadsUntilForgotten = 4;

  struct Stats {
    std::atomic<uint8_t> reads_left{0};
    std::atomic<uint8_t> recent_readers{0};
    std::atomic<uint8_t> recent_writers{0};
    std::atomic<bool> was_seen{false};
    std::atomic<uint32_t> think_time_us{0};     // decaying maximum; 0: it has never written
    std::atomic<uint32_t> usual_us{0};          // the average
    std::atomic<uint16_t> refused{0};           // share of those without the lock, in 65536ths
    std::atomic<uint16_t> pessimistic_left{0};  // of the present pessimistic period
  };

  static void count_recent(Stats& stats, bool has_written);

  std::array<Stats, 1024> stats_{};
};

}  // namespace dqlite::vfs
