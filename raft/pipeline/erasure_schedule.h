// Decides when old entries must leave the Raft log, so that a deleted row does not stay in its files without a time limit.
//
// Only whole segments are removed, and never the active one. So a member closes its active segment soon after its start, and then
// once in each period. The closed entries are dropped when all members have them, or else before the next period ends. An entry
// therefore stays for at most two periods. Pure: the compactor brings the time, and acts. Loop thread.
#pragma once

#include <chrono>
#include <optional>

#include "codec/base/clock.h"
#include "raft/core/types.h"

namespace dqlite::raft {

class ErasureSchedule {
 public:
  struct Times {
    // The time from the start to the first close, and between two attempts at a step. It must be less than `period`.
    std::chrono::milliseconds delay;
    // Each close costs a new segment, so a period of minutes would write gigabytes of zeros a day.
    std::chrono::milliseconds period;
  };

  ErasureSchedule(Times times, Deadline start) : times_(times), next_close_(start + times.delay) {}

  // Returns true if the caller must now close the active segment, and then call `end_close`.
  bool begin_close(Deadline now);
  [[nodiscard]] bool is_closing() const { return closing_since_.has_value(); }
  // `last` is the last entry of the closed segments. It is unset if the segment is still active, as on a full disk.
  void end_close(std::optional<Index> last);

  // Returns the last entry that must not stay for lagging members. `held_by_all` is the last entry that every member has.
  [[nodiscard]] Index erasable(Index held_by_all, Deadline now) const;
  // True if a compaction may drop entries up to `erasable` from a log that begins after `log_start`.
  bool begin_compaction(Index erasable, Index log_start, Deadline now);

 private:
  const Times times_;
  Deadline next_close_;
  std::optional<Deadline> closing_since_;
  Index closed_ = 0;   // the last entry of the newest close
  Deadline expiry_;    // from then on, `closed_` does not stay for an absent member
  Index expired_ = 0;  // the last entry of the close before it
  Index attempted_ = 0;
  Deadline next_attempt_;
};

}  // namespace dqlite::raft
