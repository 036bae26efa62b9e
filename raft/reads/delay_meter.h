// Measures on a leader by how much one member would delay a COMMIT if it had a read lease, and judges whether it is too slow for one.
//
// The meter follows one entry at a time. The majority's time lasts from the entry's append to its commit, and the member's delay from
// there to its report that it has applied the entry. Only their relation counts, so a cluster that is slow as a whole has no slow member.
//
// On a busy machine the scheduler can make a healthy member late. Its refusal costs little, but a warning would mislead. So a refused
// member is called slow only if it is late even with an allowance for the noise in the measurements.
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
  // A period without a stall is extended until it has this many entries. With one, three outliers would cost a healthy member its lease.
  static constexpr int kFewestEntries = 2;
  // A period is late if the delays exceed twice the majority's time by a margin, which grows by this for each entry. With less,
  // healthy members would often be refused.
  static constexpr std::chrono::milliseconds kMarginPerEntry{5};
  // One entry that exceeds twice the majority's time by this much is a stall. It makes its period late, whatever the others take.
  static constexpr std::chrono::milliseconds kStallMargin{200};
  // No mark is taken away for this long after a stall. Otherwise a member that stalls every few seconds would never be refused.
  static constexpr std::chrono::seconds kStallMemory{5};
  // A late period gives a mark, and a punctual one takes one away. A member is refused from `kRefusedMarks` until it has none.
  static constexpr int kRefusedMarks = 3;
  static constexpr int kMostMarks = 5;
  // The noise is this many times the jitter of the majority's time. With less, healthy members of busy machines would be called slow.
  static constexpr int kJittersOfNoise = 4;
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
  // Returns the mean delay of the period so far.
  [[nodiscard]] std::optional<Clock::duration> present_delay() const;
  // Ends the period if it has enough entries. Called once in each `kPeriod`. `common_delay` is the shortest present delay of the other
  // members, or zero. It counts as noise, because the leader may cause it.
  void judge(Clock::duration common_delay, Deadline now);

  [[nodiscard]] bool is_refused() const { return marks_.is_refused; }
  // True if the member is refused, and noise does not explain that.
  [[nodiscard]] bool is_slow() const { return is_slow_; }
  // Returns true if the member has no mark, and the present period would give it none if it ended now. Returns nothing if
  // the entries that were measured do not suffice for a period, and were not late.
  [[nodiscard]] std::optional<bool> is_punctual() const;
  // Returns the mean delay of the last period, or the length of its stall. For a refused member only late periods count,
  // so that the result shows why it is refused.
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
    [[nodiscard]] bool is_late(Clock::duration noise = {}) const;
    [[nodiscard]] bool is_stall(Clock::duration noise = {}) const { return excess() >= kStallMargin + noise; }
  };
  struct Period {
    Times all;
    Times worst;  // the entry with the largest excess
  };
  struct Marks {
    int count = 0;
    bool is_refused = false;
    Deadline kept_until{};

    // Returns true if the period is late.
    bool judge(const Period& period, Clock::duration noise, Deadline now);
  };

  std::optional<Times> take_times(Deadline now);
  void count(const Times& times, Deadline now);
  void update_jitter(Clock::duration of_majority);
  void forget();

  std::optional<Followed> followed_;
  Period period_;
  Clock::duration last_of_majority_{};
  Clock::duration jitter_{};
  Deadline forgets_at_{};

  Marks marks_;
  Marks marks_beyond_noise_;
  bool is_slow_ = false;
  std::optional<Clock::duration> delay_;
};

}  // namespace dqlite::raft
