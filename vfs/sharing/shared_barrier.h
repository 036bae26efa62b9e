// Lets the threads of a guest share their read barriers, because each open barrier takes a thread and a descriptor of the host.
//
// A barrier confirms all reads that began before it, and no later one. Any thread.
#pragma once

#include <cstdint>
#include <functional>

#include "codec/base/check.h"
#include "codec/base/clock.h"
#include "codec/base/status.h"
#include "codec/base/threads/mutex.h"
#include "codec/base/threads/worker.h"

namespace dqlite::vfs {

class SharedBarrier {
 public:
  // With only one, a read would wait for the rest of an open barrier and then for the next.
  static constexpr int kMostOpen = 2;

  explicit SharedBarrier(Checks& checks) : checks_(checks) {}

  // Returns ok when a barrier has succeeded that began after this call. If this thread has to begin it, it calls `ask`, and returns
  // the result of that. `is_cancelled` may block.
  Status pass(Deadline deadline, const Cancel& is_cancelled, const std::function<Status()>& ask);
  // The failure of a wait that has ended before the host has told a cause.
  static Status unexplained_timeout() {
    return {Code::kTimeout, "timed out waiting for the node to reach a leader and a quorum"};
  }

 private:
  Status open(const std::function<Status()>& ask) DQLITE_REQUIRES(mutex_);

  Checks& checks_;
  Mutex mutex_;
  Condition ended_;
  int open_count_ DQLITE_GUARDED_BY(mutex_) = 0;
  // Barriers are numbered as they begin.
  uint64_t last_begun_ DQLITE_GUARDED_BY(mutex_) = 0;
  uint64_t last_passed_ DQLITE_GUARDED_BY(mutex_) = 0;
  uint64_t failure_count_ DQLITE_GUARDED_BY(mutex_) = 0;
  Status last_failure_ DQLITE_GUARDED_BY(mutex_);
};

}  // namespace dqlite::vfs
