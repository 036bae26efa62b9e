// Lets one thread sleep until another one wakes it, without a mutex.
//
// A thread that returns from a condition variable takes its mutex as if others waited for it, so that the unlock
// is one more system call. And if it is woken while the mutex is held, it sleeps a second time. The commit path
// wakes a thread twice for each transaction, and uses this instead.
#pragma once

#include <atomic>
#include <cstdint>

#include "codec/base/clock.h"

namespace dqlite::base {

class Wakeup {
 public:
  // The system call of a wake-up, which is made when this is destroyed. The Wakeup may be gone by then.
  class Delivery {
   public:
    Delivery() = default;
    ~Delivery() { deliver(); }
    Delivery(const Delivery&) = delete;
    Delivery& operator=(const Delivery&) = delete;

   private:
    friend class Wakeup;
    void deliver();

    void* address_ = nullptr;
  };

  // Waits for a call of `wake` since the last wait, and then sees all that was done before it. False at
  // `deadline`.
  bool wait_until(Deadline deadline);
  void wake();
  // Leaves the system call to `later`, for a caller that holds a mutex which the sleeper takes next.
  void wake(Delivery& later);

 private:
  enum State : uint32_t { kIdle, kAsleep, kWoken };

  std::atomic<uint32_t> state_{kIdle};  // a futex
};

}  // namespace dqlite::base
