// Measures on a leader by how much one member would delay a COMMIT if it had a read lease, and judges whether it is too slow for one.
//
// The meter follows one entry at a time. The majority's time lasts from the entry's append to its commit, and the member's delay from
// there to its report that it has applied the entry. Only their relation counts, so a cluster that is slow as a whole has no slow member.
//
// Pure: the caller passes the time. One thread at a time.
#pragma once

#include <chrono>
#include <optional>

#include "codec/read_lease.h"
#include "raft/core/types.h"

namespace dqlite::raft {

class DelayMeter {
 public:
  static constexpr std::chrono::seconds kPeriod{1};
  // A period without a stall is extended until it has this many entries. With one, three outliers would make a healthy member slow.
  static constexpr int kFewestEntries = 2;
  // A period is late if the delays exceed twice the majority's time by a margin, which grows by this for each entry. With less, the
  // scheduler of a busy machine would make healthy members late.
  static constexpr std::chrono::milliseconds kMarginPerEntry{5};
  // One entry that exceeds twice the majority's time by this much is a stall. It makes its period late, whatever the others take.
  static constexpr std::chrono::milliseconds kStallMargin{200};
  // No mark is taken away for this long after a stall. Otherwise a member that stalls every few seconds would never be slow.
  static constexpr std::chrono::seconds kStallMemory{5};
  // A late period gives a mark, and a punctual one takes one away. A member is slow from `kSlowMarks` until it has none.
  static constexpr int kSlowMarks = 3;
  static constexpr int kMostMarks = 5;
  // Everything is forgotten after this long without a measurement, so that an idle cluster refuses nobody.
  static constexpr std::chrono::seconds kMemory{30};

  // Follows an entry that the leader has just appended, unless it still follows another one.
  void begin(Index entry, Deadline now);
  // Takes the leader's commit index, and the newest entry that the member has reported as applied.
  void advance(Index commit, Index applied, Deadline now);
  // Called when the member stops reporting. The entry counts only if it is already late, because its whole delay is unknown.
  void cut_short(Deadline now);
  // Drops the entry without counting it.
  void discard() { followed_.reset(); }
  // Ends the period if it has enough entries. Called once in each `kPeriod`.
  void judge(Deadline now);

  [[nodiscard]] bool is_slow() const { return is_slow_; }
  // Returns the mean delay of the last period, or the length of its stall. For a slow member only late periods count,
  // so that the result shows why it is slow.
  [[nodiscard]] std::optional<Clock::duration> delay() const { return delay_; }

 private:
  struct Followed {
    Index entry = 0;
    Deadline appended_at;
    std::optional<Deadline> committed_at{};
  };
  // The sums for one or more entries.
  struct Times {
    int entries = 0;
    Clock::duration of_majority{};
    Clock::duration delay{};

    [[nodiscard]] Clock::duration excess() const { return delay - 2 * of_majority; }
    [[nodiscard]] bool is_late() const;
  };

  std::optional<Times> take_times(Deadline now);
  void count(const Times& times, Deadline now);
  void forget();

  std::optional<Followed> followed_;
  Times period_;
  std::optional<Clock::duration> stall_;  // the last one of this period

  int marks_ = 0;
  bool is_slow_ = false;
  std::optional<Clock::duration> delay_;
  Deadline keeps_marks_until_{};
  Deadline forgets_at_{};
};

}  // namespace dqlite::raft
