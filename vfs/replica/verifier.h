// Thread on which a node reads its copies again, when a member asks or a corrupt page was found
// (vfs/replica/verification.h).
//
// It runs at the lowest priority, rests as long as it works, and keeps neither the applier nor checkpoints waiting. A
// member that asks for a reading during one gets the answer of the next.
//
// Corrupt pages go to the repairer one by one, as with every reader. A copy that is wrong, and nobody can tell
// where, is quarantined and fetched again, like one that differs when an entry is applied.
//
// Any thread.
#pragma once

#include <atomic>
#include <vector>

#include "codec/base/clock.h"
#include "codec/base/threads/mutex.h"
#include "codec/base/threads/worker.h"
#include "vfs/replica/verification.h"

namespace dqlite::vfs {

class DatabaseSet;

class Verifier {
 public:
  // A reading that nobody asked for waits kRescanDelayFactor times as long as the last one took, and kMaxRescanDelay at most:
  // each takes time of the disk and room in the kernel's cache.
  static constexpr int kRescanDelayFactor = 20;
  static constexpr std::chrono::minutes kMaxRescanDelay{10};

  explicit Verifier(DatabaseSet& set) : set_(set) {}

  // Begins a reading, and never waits. `answer` is called as by Responder::ask.
  void verify_all(Answer answer);
  // Called when somebody met a corrupt page: where there is one there may be more. Causes a reading that
  // nobody asked for, unless it was a reading that met the page.
  void suspect();
  // Ends the thread after the step that it is in, and waits for that.
  void stop();

  // How far the newest reading has come, and the size of all databases when it began. Both are 0 before the first reading.
  [[nodiscard]] uint64_t read_bytes() const { return read_bytes_; }
  [[nodiscard]] uint64_t total_bytes() const { return total_bytes_; }

 private:
  Deadline step();
  Result<Bytes> read_all();
  CopyFinding read_copy(Database& database, uint64_t size_bytes);
  // Pauses a reading. Returns false if the verifier is stopping.
  bool rest();

  DatabaseSet& set_;
  std::atomic<uint64_t> read_bytes_{0};
  std::atomic<uint64_t> total_bytes_{0};
  Mutex mutex_;
  std::vector<Answer> waiting_ DQLITE_GUARDED_BY(mutex_);
  bool is_suspicious_ DQLITE_GUARDED_BY(mutex_) = false;
  bool is_reading_ DQLITE_GUARDED_BY(mutex_) = false;
  Deadline rescan_at_ DQLITE_GUARDED_BY(mutex_);  // no reading that nobody asked for before this time
  // These two belong to the thread.
  bool has_low_priority_ = false;
  Deadline rested_at_;
  base::Worker worker_{"dqlite-verify", [this] { return step(); }};
};

}  // namespace dqlite::vfs
