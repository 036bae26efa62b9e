// Answer to a question that an application thread put to the loop.
//
// Both sides share the object: the asker may give up at its deadline, and an answer after that has no effect.
// The first answer counts. Any thread.
#pragma once

#include <memory>
#include <optional>

#include "codec/base/clock.h"
#include "codec/base/status.h"
#include "codec/base/threads/mutex.h"
#include "raft/core/types.h"

namespace dqlite::raft {

template <typename T>
class Completion {
 public:
  void complete(T value) {
    MutexLock lock(mutex_);
    if (value_) return;
    value_.emplace(std::move(value));
    done_.notify_all();
  }

  // Returns nothing if the deadline comes first.
  std::optional<T> wait(Deadline deadline) {
    MutexLock lock(mutex_);
    while (!value_) {
      if (!done_.wait_until(mutex_, deadline) && !value_) return std::nullopt;
    }
    return value_;
  }

 private:
  Mutex mutex_;
  Condition done_;
  std::optional<T> value_ DQLITE_GUARDED_BY(mutex_);
};

using StatusCompletion = std::shared_ptr<Completion<Status>>;
using IndexCompletion = std::shared_ptr<Completion<Result<Index>>>;

}  // namespace dqlite::raft
