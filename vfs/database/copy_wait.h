// Decides how long the checkpoints of one database wait for programs that have its file open for reading, because they may be
// copying it (vfs/file/copy_guard.h). The Raft log cannot be compacted meanwhile, so a descriptor that stays open is ignored after
// a while. Is given the time. Used under FileWatcher::file_mutex.
#pragma once

#include <cstdint>
#include <optional>

#include "codec/base/clock.h"
#include "vfs/database/transaction_limits.h"

namespace dqlite::vfs {

class CopyWait {
 public:
  // What a checkpoint sees when it finds a copy.
  struct Facts {
    Deadline now;
    uint64_t file_index = 0;          // of the last Raft log entry in the file
    uint64_t log_bytes = 0;           // of the entries that this process has applied
    uint64_t spare_bytes = 0;         // the free disk space that the checkpoint would leave
    bool is_older_than_host = false;  // true if the copy began before `began()`
  };

  explicit CopyWait(Deadline now) : began_(now) {}

  // True if the checkpoint should wait. Otherwise all present copies are ignored from now on.
  bool continues(const Facts& facts, const TransactionLimits& limits);

  [[nodiscard]] Deadline began() const { return began_; }
  // Returns the time before which opens are ignored.
  [[nodiscard]] Deadline ignored_until() const { return ignored_until_; }

 private:
  Deadline began_;
  Deadline ignored_until_;
  // The state in which the wait began. It lasts until the file changes, so that overlapping copies share the limits.
  std::optional<Facts> first_;
};

}  // namespace dqlite::vfs
