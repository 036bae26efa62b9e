#include "vfs/access/name_check.h"

#include <algorithm>

namespace dqlite::vfs {
namespace {

constexpr std::chrono::milliseconds kKnownNameWait{500};
// With less, a database could seem to be missing during a failover, or right after the start of the node.
constexpr std::chrono::milliseconds kMissingNameWait{2000};

}  // namespace

void refresh_names(const DatabaseAccess& access, ReadMode mode, int timeout_ms) {
  const ReadLeaseView lease = access.state->read_lease();
  if (reads_locally(mode, lease) || lease.is_valid()) return;

  // The lease then arrives together with the barrier's answer, so the first read needs no second round trip.
  if (mode != ReadMode::kLinearizable) lease.note_read();

  const Deadline deadline = Clock::now() + std::min(std::chrono::milliseconds(timeout_ms), kKnownNameWait);
  const auto gives_up = [&] {
    return access.state->read_lease().leaderless_time().has_value() || Clock::now() >= deadline;
  };
  if (!gives_up()) (void)access.node->read_barrier(deadline, gives_up);
}

void refresh_missing_name(NodeAccess& node, ReadMode mode, int timeout_ms) {
  const ReadLeaseView lease{node.hosted_read_lease()};
  if (lease.shared == nullptr || reads_locally(mode, lease) || lease.is_valid()) return;

  const Clock::duration limit = std::min(std::chrono::milliseconds(timeout_ms), kMissingNameWait);
  const Clock::duration leaderless = lease.leaderless_time().value_or(Clock::duration::zero());
  if (leaderless < limit) (void)node.read_barrier(Clock::now() + limit - leaderless);
}

}  // namespace dqlite::vfs
