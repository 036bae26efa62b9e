// Decides how far a checkpoint of one database goes and whether it waits for readers, and remembers since when
// checkpoints have failed. Is given the time. Guarded by the database's mutex.
#pragma once

#include <string>
#include <vector>

#include "vfs/database/reader_set.h"

namespace dqlite::vfs {

struct CheckpointPlan {
  CommitMark target;
  bool is_last = true;            // covers all commits up to `durable_index`
  bool older_pinned = false;      // somebody reads a state before the target
  bool older_connection = false;  // one of these readers is a connection, and not another node
  bool present_pinned = false;    // one of them reads the file as it is now
  bool is_possible = true;        // false: frames that it would need were pruned
};

// Returns the size of the pages of `file` that a checkpoint overwrites or truncates while a reader still needs them.
// `pages`: those that it writes, ascending.
uint64_t bytes_kept_for_readers(const CheckpointPlan& plan, const CheckpointRecord& file,
                                const std::vector<PageImage>& pages);

class CheckpointPlanner {
 public:
  // Plans to move the commits up to `durable_index` to the file. After `postpone`, plans stop at the postponed
  // target until the file has reached it; otherwise, with steady commits, some reader would always be older [B3].
  CheckpointPlan plan(const MemoryWal& wal, ReaderSet& readers, const CheckpointRecord& file,
                      uint64_t durable_index, Deadline now);
  // True if the checkpoint should wait, because connections need more old pages than fit in memory and may end
  // soon. After `timeout` the old pages go to the disk instead. `pages`: those that it writes, ascending.
  bool postpone(const CheckpointPlan& plan, const CheckpointRecord& file, const std::vector<PageImage>& pages,
                Clock::duration timeout, Deadline now);
  void note_outcome(const Status& outcome, Deadline now);

  // Returns how long all checkpoints have failed, and the last reason.
  [[nodiscard]] Clock::duration blocked_for(Deadline now) const {
    return blocked_since_ == Deadline{} ? Clock::duration() : now - blocked_since_;
  }
  [[nodiscard]] const std::string& blocked_by() const { return blocked_by_; }

 private:
  uint64_t postponed_index_ = 0;  // log index of the target that waits for readers; 0: none
  Deadline postponed_since_;      // 0: no checkpoint was postponed since the last one that succeeded
  Deadline blocked_since_;        // 0: the last checkpoint succeeded
  std::string blocked_by_;
};

}  // namespace dqlite::vfs
