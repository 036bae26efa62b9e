#include "vfs/access/name_check.h"

#include <algorithm>

namespace dqlite::vfs {
namespace {

// With less, a database could seem to be missing during a failover, or right after the start of the node.
constexpr std::chrono::milliseconds kMissingNameWait{2000};

}  // namespace

void refresh_names(const DatabaseAccess& access, ReadMode mode, int timeout_ms) {
  const ReadLeaseView lease = access.state->read_lease();
  if (reads_locally(mode, lease) || lease.is_valid()) return;

  // The lease then arrives together with the barrier's answer, so the first read needs no second round trip.
  if (mode != ReadMode::kLinearizable) lease.note_read();

  const BriefWait wait(*access.state, std::chrono::milliseconds(timeout_ms));
  if (!wait.is_over()) (void)access.node->read_barrier(wait.deadline(), [&] { return wait.is_over(); });
}

void refresh_missing_name(NodeAccess& node, ReadMode mode, int timeout_ms) {
  const ReadLeaseView lease{node.hosted_read_lease()};
  if (lease.shared == nullptr || reads_locally(mode, lease) || lease.is_valid()) return;

  const Clock::duration limit = std::min(std::chrono::milliseconds(timeout_ms), kMissingNameWait);
  const Clock::duration leaderless = lease.leaderless_time().value_or(Clock::duration::zero());
  if (leaderless < limit) (void)node.read_barrier(Clock::now() + limit - leaderless);
}

}  // namespace dqlite::vfs
