// Checks whether the disk has space for what this member is asked to store.
//
// A leader that notices a full disk only when it writes has already sent the entry to others, and can no
// longer say that nothing was committed [B5]. So while there is no space for another segment, the leader
// admits only what fits into the space that the log has reserved already. A small spare says little about the disk, so
// a transaction that exceeds it first waits for a larger one. Loop thread.
#pragma once

#include <memory>
#include <string>

#include "raft/log/log.h"
#include "raft/node.h"
#include "raft/pipeline/log_writer.h"

namespace dqlite::raft {

class DiskSpaceMonitor {
 public:
  DiskSpaceMonitor(std::shared_ptr<Log> log, const LogWriter& writer, const NodeOptions& options);

  // Called once per tick. Returns true from time to time while space is short: the caller should free some.
  bool tick();
  // Returns true if a transaction should wait for `Log::wait_for_spare` before `admit`, because the log is growing for it.
  bool maybe_grow(size_t bytes) { return log_->maybe_grow(needed_bytes(bytes)); }
  // Admits a transaction on this leader. Ok: its size counts as used until `iteration_ended`. kFull: there is no
  // space.
  Status admit(size_t bytes);
  // Called when everything admitted is with the log writer, or was refused.
  void iteration_ended() { admitted_bytes_ = 0; }
  // True if space has been short for so long that another member should lead.
  [[nodiscard]] bool is_lasting() const;
  // True if space is short, and the last transaction was refused, the log writer waits for space, or not even a small
  // transaction would fit.
  [[nodiscard]] bool is_full() const;
  [[nodiscard]] std::string trouble() const;  // a message, or empty

 private:
  [[nodiscard]] uint64_t needed_bytes(size_t bytes) const;
  [[nodiscard]] bool fits(size_t bytes) const;

  const std::shared_ptr<Log> log_;
  const LogWriter& writer_;
  const NodeOptions& options_;
  size_t admitted_bytes_ = 0;
  int short_ticks_ = 0;
  bool has_refused_ = false;  // the last transaction, during the present shortage
};

}  // namespace dqlite::raft
