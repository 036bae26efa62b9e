#include "raft/pipeline/erasure_schedule.h"

#include <algorithm>

namespace dqlite::raft {

bool ErasureSchedule::begin_close(Deadline now) {
  if (is_closing() || now < next_close_) return false;

  closing_since_ = now;
  return true;
}

void ErasureSchedule::end_close(std::optional<Index> last) {
  if (!closing_since_) return;
  const Deadline began = *closing_since_;
  closing_since_.reset();

  if (!last) {
    next_close_ = began + times_.delay;
    return;
  }

  expired_ = closed_;
  closed_ = *last;
  next_close_ = began + times_.period;
  // The checkpoint and the compaction must also fit into the period.
  expiry_ = next_close_ - times_.delay;
}

Index ErasureSchedule::erasable(Index held_by_all, Deadline now) const {
  if (now >= expiry_) return closed_;

  // A truncation may have left the log shorter than at the previous close.
  return std::min(closed_, std::max(held_by_all, expired_));
}

// A checkpoint may have failed or come too late, and the end of a hold is not always reported.
bool ErasureSchedule::begin_compaction(Index erasable, Index log_start, Deadline now) {
  if (erasable <= log_start) return false;

  const bool is_new = erasable == closed_ && erasable != attempted_;
  if (!is_new && now < next_attempt_) return false;

  attempted_ = erasable;
  next_attempt_ = now + times_.delay;
  return true;
}

}  // namespace dqlite::raft
