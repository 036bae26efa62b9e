// The holders of the locks in the committed configuration, for other threads than the loop.
//
// Safety does not depend on this class, because the core checks each proposal. But a proposal that the core refuses makes
// the transactions of other programs fail if they were built on it, so a replaced program is refused earlier.
#pragma once

#include "codec/base/threads/mutex.h"
#include "raft/core/configuration.h"

namespace dqlite::raft {

class CurrentFences {
 public:
  // Loop thread.
  void update(Index index, const Configuration& committed) {
    if (index == updated_index_) return;
    updated_index_ = index;

    const MutexLock lock(mutex_);
    index_ = index;
    committed_.locks = committed.locks;
  }

  // Returns an error if the run of `fence` has certainly ended. Any thread.
  [[nodiscard]] Status check(const codec::Fence& fence) const {
    const MutexLock lock(mutex_);
    if (fence.epoch > index_ || committed_.is_current(fence)) return Status::ok();
    return codec::fenced_off(fence);
  }

 private:
  Index updated_index_ = 0;  // the loop's copy of `index_`
  mutable Mutex mutex_;
  Index index_ DQLITE_GUARDED_BY(mutex_) = 0;
  Configuration committed_ DQLITE_GUARDED_BY(mutex_);  // without members
};

}  // namespace dqlite::raft
