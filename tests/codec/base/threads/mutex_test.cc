#include "codec/base/threads/mutex.h"

#include <CppUTest/TestHarness.h>

#include <future>

#include "codec/base/clock.h"

using namespace dqlite;

TEST_GROUP(Mutex) {
  Mutex mutex;

  // Tries on another thread, and unlocks again.
  std::future<bool> try_until(Deadline deadline) {
    return std::async(std::launch::async, [this, deadline] {
      if (!mutex.try_lock_until(deadline)) return false;
      mutex.unlock();
      return true;
    });
  }
};

TEST(Mutex, a_free_mutex_is_locked_even_after_the_deadline) {
  CHECK_TRUE(try_until(Deadline::min()).get());
}

TEST(Mutex, a_timed_lock_fails_no_sooner_than_its_deadline) {
  const MutexLock lock(mutex);
  CHECK_FALSE(try_until(Deadline::min()).get());
  const Deadline deadline = Clock::now() + std::chrono::milliseconds(2);
  CHECK_FALSE(try_until(deadline).get());
  CHECK_TRUE(Clock::now() >= deadline);
}

TEST(Mutex, a_timed_lock_succeeds_when_the_holder_unlocks) {
  for (const Deadline deadline : {Clock::now() + std::chrono::hours(1), Deadline::max()}) {
    mutex.lock();
    std::future<bool> is_locked = try_until(deadline);
    const std::future_status before = is_locked.wait_for(std::chrono::milliseconds(2));
    mutex.unlock();
    CHECK_TRUE(before == std::future_status::timeout);
    CHECK_TRUE(is_locked.get());
  }
}
