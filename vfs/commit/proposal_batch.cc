#include "vfs/commit/proposal_batch.h"

#include <new>

namespace dqlite::vfs {
namespace {

// A batch leaves while a third of the writers are still queued, and two at least: they keep the write lock busy
// until the others come back.
constexpr size_t kShortestQueue = 2;

}  // namespace

bool ProposalBatch::propose(ReplicatedProposal proposal, size_t queued, Deadline now) {
  if (queued < kShortestQueue && !is_holding_) {
    replicator_.propose(std::move(proposal));
    return false;
  }
  MutexLock lock(mutex_);
  if (queued >= kShortestQueue && queued > held_.size() / 2 && now >= paused_until_) {
    held_.push_back(std::move(proposal));
    added_at_ = now;
    return !is_holding_.exchange(true);
  }
  flush();
  replicator_.propose(std::move(proposal));
  return false;
}

void ProposalBatch::time_out(uint64_t first_id, Deadline now) {
  MutexLock lock(mutex_);
  if (held_.empty() || held_.front().id != first_id) return;
  if (now >= added_at_ + timings_.batch_delay / 2) paused_until_ = now + timings_.batch_pause;
  flush();
}

void ProposalBatch::send() {
  if (!is_holding_) return;
  MutexLock lock(mutex_);
  flush();
}

void ProposalBatch::flush() {
  for (ReplicatedProposal& proposal : held_) {
    const uint64_t id = proposal.id;
    try {
      replicator_.propose(std::move(proposal));
    } catch (const std::bad_alloc&) {
      lost_(id);
    }
  }
  held_.clear();
  is_holding_ = false;
}

}  // namespace dqlite::vfs
