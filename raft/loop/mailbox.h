// Queue of one executor. Any thread puts items in, and the executor takes out all that are there at once.
//
// The length is bounded by the callers of `put` (the core's windows, the applier's backlog limit).
#pragma once

#include <utility>
#include <vector>

#include "codec/base/threads/mutex.h"
#include "raft/loop/event_loop.h"

namespace dqlite::raft {

template <typename T>
class Mailbox {
 public:
  explicit Mailbox(SerialExecutor& executor) : executor_(executor) {}

  // Queues an item and wakes the executor. False: the mailbox is closed, and the item is dropped.
  bool put(T item) {
    if (!put_quietly(std::move(item))) return false;
    executor_.wake();
    return true;
  }

  // Queues an item that is of no use before a later item or `wake`: the executor is not woken for it.
  bool put_quietly(T item) {
    MutexLock lock(mutex_);
    if (closed_) return false;
    items_.push_back(std::move(item));
    return true;
  }

  // Wakes the executor if an item is there.
  void wake() {
    if (has_items()) executor_.wake();
  }
  // Like `wake`, but the loop's own thread may do the work (`EventLoop::attend`). Loop thread.
  void wake_by(EventLoop& loop) {
    if (has_items()) loop.attend(executor_);
  }

  // Moves all items to `out`, which is empty afterwards if there are none.
  void take_all(std::vector<T>& out) {
    out.clear();
    MutexLock lock(mutex_);
    out.swap(items_);
  }

  // Drops later items. The executor's last call still takes those that are there.
  void close() {
    {
      MutexLock lock(mutex_);
      closed_ = true;
    }
    executor_.close();
  }

 private:
  bool has_items() {
    MutexLock lock(mutex_);
    return !items_.empty();
  }

  SerialExecutor& executor_;
  Mutex mutex_;
  std::vector<T> items_ DQLITE_GUARDED_BY(mutex_);
  bool closed_ DQLITE_GUARDED_BY(mutex_) = false;
};

}  // namespace dqlite::raft
