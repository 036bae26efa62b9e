#include "vfs/lock/writer_limit.h"

#include <algorithm>

namespace dqlite::vfs {
namespace {

// A refusal adds this penalty, and any other write subtracts 1, so the limit settles where one writer in 46 is refused. If
// it were higher, readers would wait at fewer refusals. If lower, more writes would be refused.
constexpr uint32_t kRefusalPenalty = 45;
// Each such penalty lowers the limit by one writer. If it were lower, a single refusal would make readers wait.
constexpr uint32_t kPenaltyPerWriter = 2 * kRefusalPenalty;
// The limit after the first step. If it were higher, more writes would be refused before the limit has any effect.
constexpr uint32_t kHighestLimit = 10;
// The highest penalty that still allows one writer.
constexpr uint32_t kMaxPenalty = (kHighestLimit + 1) * kPenaltyPerWriter - 1;

// The clock of a guest in another time namespace may be far ahead, and its entries must not count until this clock
// reaches them. An entry may also be slightly newer than `now`, because the caller read the clock first.
bool is_under_way(Deadline since, Deadline now, const LockTimings& timings) {
  return since != Deadline() && since > now - timings.writer_expiry && since < now + timings.writer_expiry;
}

}  // namespace

// Updates by two threads at once may count as one, because an estimate is enough.
void WriterLimit::record(bool was_refused) {
  const uint32_t penalty = penalty_;
  if (was_refused) {
    penalty_ = std::min(penalty + kRefusalPenalty, kMaxPenalty);
  } else if (penalty != 0) {
    penalty_ = penalty - 1;
  }
}

std::optional<size_t> WriterLimit::most_writers() const {
  const uint32_t steps = penalty_ / kPenaltyPerWriter;
  if (steps == 0) return std::nullopt;

  return kHighestLimit + 1 - steps;
}

bool WriterLimit::is_reached(Deadline now, const LockTimings& timings) const {
  const std::optional<size_t> most = most_writers();
  if (!most) return false;

  const auto writers =
      std::ranges::count_if(entries_, [&](Deadline since) { return is_under_way(since, now, timings); });
  return static_cast<size_t>(writers) >= *most;
}

std::optional<WriterLimit::Ticket> WriterLimit::enter(Deadline now, const LockTimings& timings) {
  if (!most_writers()) return std::nullopt;

  for (size_t entry = 0; entry < entries_.size(); entry++) {
    Deadline since = entries_[entry];
    if (is_under_way(since, now, timings)) continue;
    if (entries_[entry].compare_exchange_strong(since, now)) return Ticket{entry, now};
  }
  return std::nullopt;
}

void WriterLimit::leave(const Ticket& ticket) {
  Deadline since = ticket.since;
  entries_[ticket.entry].compare_exchange_strong(since, Deadline());
}

}  // namespace dqlite::vfs
