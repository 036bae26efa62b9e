// Predicts which transactions will write after they have read, from the statement that they begin with.
//
// Such a transaction is refused its write if what it has read was changed meanwhile, and many applications
// and libraries have no answer to that. But they send the same few statements again and again, on any
// connection. So a transaction whose first statement usually leads to a write can get the write turn before
// it reads [B1].
//
// Others cannot write meanwhile. So a transaction that usually takes long to its first write goes without,
// unless those of its kind often conflict. Then they get the turn for a spell, after which they try without
// again. A trial that fails at once doubles the next spell, since each one costs an application an error.
//
// Any thread; no locks. The guests of a node have one in shared memory, so its layout is a format.
#pragma once

#include <array>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>

namespace dqlite::vfs {

class WritePredictor {
 public:
  // Returns a number from 1 for the text of a statement, whatever its literals, blanks and semicolons; 0 for
  // null.
  static size_t opening(const char* sql);

  // How long the turn may be kept for a transaction that has read and not written yet: others wait meanwhile.
  static constexpr std::chrono::milliseconds kLongestThought{500};

  // Transactions that usually write this soon after they have read hardly keep others waiting. Tests raise
  // it.
  static std::atomic<uint32_t> short_thought_us;
  // Transactions that usually take this long get no turn before they read, however often they are refused.
  // One that does ends a spell.
  static constexpr std::chrono::milliseconds kLongThought{100};

  [[nodiscard]] bool writes_later(size_t opening) const {
    return opening != 0 && habits_[opening].patience != 0;
  }
  // True if any transaction of this kind has written, however long ago.
  [[nodiscard]] bool has_written(size_t opening) const { return habits_[opening].thought_us != 0; }
  // Notes that a transaction begins. True: it is the first of its kind.
  bool is_first(size_t opening) {
    std::atomic<bool>& was_seen = habits_[opening].was_seen;
    return !was_seen && !was_seen.exchange(true);
  }
  // True if such a transaction should get the write turn before it reads.
  [[nodiscard]] bool wants_turn(size_t opening) const;
  // How long the transaction may take from its first read to its first write: twice what others that began
  // alike have taken.
  [[nodiscard]] std::chrono::milliseconds time_to_write(size_t opening) const;
  // Notes a first write. `thought`: the time since the first read.
  void wrote(size_t opening, std::chrono::steady_clock::duration thought);
  void only_read(size_t opening);
  // Notes that a transaction had no turn before it read, and whether its write was refused for that.
  void went_without(size_t opening, bool was_refused);
  // Notes that a transaction had the turn before it read.
  void had_turn(size_t opening);
  // Takes over what `other` knows of transactions that are not expected to write here.
  void learn_from(const WritePredictor& other);

 private:
  // After so many transactions in a row that only read, none is expected to write. A needless turn keeps
  // others waiting for a moment; a missing one costs somebody an error.
  static constexpr uint8_t kPatience = 4;

  struct Habit {
    std::atomic<uint8_t> patience{0};
    std::atomic<uint8_t> doublings{0};  // of the next spell
    std::atomic<uint8_t> passed{0};     // without the turn, since the last refusal
    std::atomic<bool> was_seen{false};
    std::atomic<uint32_t> thought_us{0};  // the longest of late, from first read to first write; 0: none
    std::atomic<uint32_t> usual_us{0};    // the average
    std::atomic<uint16_t> refused{0};     // share of those without the turn, in 65536ths
    std::atomic<uint16_t> turns_left{0};  // of the present spell
  };

  std::array<Habit, 1024> habits_{};
};

}  // namespace dqlite::vfs
