// Holds proposals back for a moment while many writers are queued, so that they share a message and a sync.
//
// The consensus batches what arrives during a sync. But to hand the write lock over may take as long as a sync,
// and longer when each proposal wakes the threads of the consensus. A long queue shows that the write lock limits the
// rate, and not the wait for the outcome. Any thread.
#pragma once

#include <atomic>
#include <functional>
#include <vector>

#include "codec/base/clock.h"
#include "codec/base/threads/mutex.h"
#include "vfs/commit/replicator.h"
#include "vfs/lock/lock_timings.h"

namespace dqlite::vfs {

class ProposalBatch {
 public:
  // `lost` is told the id of a held proposal for which there was no memory.
  ProposalBatch(Replicator& replicator, const LockTimings& timings, std::function<void(uint64_t)> lost)
      : replicator_(replicator), timings_(timings), lost_(std::move(lost)) {}

  // Proposes after all that are held, or holds this one, too. `queued`: writers that wait for the write lock. True:
  // it is the first that is held, and the caller must call `time_out` after `batch_delay`. If it throws,
  // this one was not proposed.
  bool propose(ReplicatedProposal proposal, size_t queued, Deadline now);
  void time_out(uint64_t first_id, Deadline now);
  // Proposes all that are held, since somebody waits for their outcome.
  void send();

 private:
  void flush() DQLITE_REQUIRES(mutex_);

  Replicator& replicator_;
  const LockTimings& timings_;
  const std::function<void(uint64_t)> lost_;
  std::atomic<bool> is_holding_{false};
  Mutex mutex_;  // also keeps the proposals in order
  std::vector<ReplicatedProposal> held_ DQLITE_GUARDED_BY(mutex_);
  Deadline added_at_ DQLITE_GUARDED_BY(mutex_);
  Deadline paused_until_ DQLITE_GUARDED_BY(mutex_);
};

}  // namespace dqlite::vfs
