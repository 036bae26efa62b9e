#include "extension/node/connection_locks.h"

#include <vector>

#include "vfs/commit/replicator.h"
#include "vfs/sqlite/lock_mark.h"

namespace dqlite::extension {
namespace {

using codec::LockRequest;
using codec::LockView;

// A mistake here could not make a former holder's COMMIT succeed, because a release ends its fence too.
bool is_abandoned(const LockView& lock, raft::NodeId self, const std::string& directory) {
  return lock.fence.is_set() && lock.member == self &&
         !vfs::LockMark::is_set(directory, lock.fence.claim).value_or(true);
}

LockRequest release_of(const LockView& lock) {
  LockRequest release{LockRequest::Action::kRelease, lock.name, lock.fence};
  release.details.is_tool = true;
  return release;
}

Result<LockView> ask_about_lock(raft::Node& consensus, const LockRequest& request, Deadline deadline) {
  DQLITE_TRY_VALUE(const std::vector<LockView> locks, consensus.ask_locks(request, deadline));
  return codec::lock_named(locks, request.name);
}

}  // namespace

Status ask_for_connection(raft::Node& consensus, const std::string& directory, LockRequest request,
                          Deadline deadline, codec::LockAnswer& answer) {
  const bool waits = request.action == LockRequest::Action::kClaim && !request.fence.is_set();
  if (waits && consensus.is_spare()) return vfs::refusal_of_spare();

  answer.is_ready = request.is_ready = true;
  DQLITE_TRY_VALUE(answer.lock, ask_about_lock(consensus, request, deadline));

  // A program that restarts after a crash must not be blocked by its former lock.
  const raft::NodeStatus status = consensus.recent_status();
  if (waits && is_abandoned(answer.lock, status.identity.node_id, directory)) {
    DQLITE_TRY_VALUE(answer.lock, ask_about_lock(consensus, release_of(answer.lock), deadline));
  }

  // The holder compares the two addresses, and a change of this node's address may not be committed yet.
  answer.own_address = status.address;
  if (answer.lock.member == status.identity.node_id) answer.lock.address = status.address;
  if (!waits || answer.lock.fence.claim != request.fence.claim) return Status::ok();

  consensus.expect_entry(answer.lock.fence.epoch);
  if (consensus.wait_applied(answer.lock.fence.epoch, deadline).is_ok())
    answer.applied_index = answer.lock.fence.epoch;
  return Status::ok();
}

void release_abandoned_locks(raft::Node& consensus, const std::string& directory) {
  const raft::NodeStatus status = consensus.recent_status();
  for (const LockView& lock : status.own_connection_locks) {
    if (is_abandoned(lock, status.identity.node_id, directory))
      (void)consensus.ask_locks(release_of(lock), Clock::now());
  }
}

}  // namespace dqlite::extension
