#include "vfs/access/name_check.h"

namespace dqlite::vfs {

void refresh_names(const DatabaseAccess& access, ReadMode mode, int timeout_ms) {
  const ReadLeaseView lease = access.state->read_lease();
  if (reads_locally(mode, lease) || lease.is_valid()) return;

  // The lease then arrives together with the barrier's answer, so the first read needs no second round trip.
  if (mode != ReadMode::kLinearizable) lease.note_read();

  const BriefWait wait(*access.state, std::chrono::milliseconds(timeout_ms));
  if (!wait.is_over()) (void)access.node->read_barrier(wait.deadline(), [&] { return wait.is_over(); });
}

Status refresh_missing_name(NodeAccess& node, ReadMode mode, int timeout_ms) {
  const ReadLeaseView lease{node.hosted_read_lease()};
  if (lease.shared == nullptr || reads_locally(mode, lease) || lease.is_valid()) return Status::ok();

  return node.read_barrier(lease.time_limit(std::chrono::milliseconds(timeout_ms)));
}

}  // namespace dqlite::vfs
