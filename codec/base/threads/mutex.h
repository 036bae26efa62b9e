// std::mutex and a condition variable with clang's thread-safety annotations: each field names the mutex
// that guards it, and the compiler checks that (-Wthread-safety). Any thread.
#pragma once

#include <pthread.h>

#include <chrono>
#include <mutex>
#include <shared_mutex>

#if defined(__clang__)
#define DQLITE_THREAD_ATTRIBUTE(x) __attribute__((x))
#else
#define DQLITE_THREAD_ATTRIBUTE(x)
#endif

#define DQLITE_GUARDED_BY(mutex) DQLITE_THREAD_ATTRIBUTE(guarded_by(mutex))
#define DQLITE_REQUIRES(mutex) DQLITE_THREAD_ATTRIBUTE(requires_capability(mutex))

namespace dqlite {

class DQLITE_THREAD_ATTRIBUTE(capability("mutex")) Mutex {
 public:
  void lock() DQLITE_THREAD_ATTRIBUTE(acquire_capability()) { mutex_.lock(); }
  void unlock() DQLITE_THREAD_ATTRIBUTE(release_capability()) { mutex_.unlock(); }
  bool try_lock() DQLITE_THREAD_ATTRIBUTE(try_acquire_capability(true)) { return mutex_.try_lock(); }
  // For a mutex that may be held while a disk hangs or is full.
  bool try_lock_until(std::chrono::steady_clock::time_point deadline)
      DQLITE_THREAD_ATTRIBUTE(try_acquire_capability(true));

 private:
  friend class Condition;
  std::mutex mutex_;
};

class DQLITE_THREAD_ATTRIBUTE(scoped_lockable) MutexLock {
 public:
  explicit MutexLock(Mutex& mutex) DQLITE_THREAD_ATTRIBUTE(acquire_capability(mutex)) : mutex_(mutex) {
    mutex_.lock();
  }
  // Takes over a mutex after a successful `try_lock`.
  MutexLock(Mutex& mutex, std::adopt_lock_t) DQLITE_REQUIRES(mutex) : mutex_(mutex) {}
  ~MutexLock() DQLITE_THREAD_ATTRIBUTE(release_capability()) { mutex_.unlock(); }
  MutexLock(const MutexLock&) = delete;
  MutexLock& operator=(const MutexLock&) = delete;

 private:
  Mutex& mutex_;
};

// Releases a mutex that the caller holds, until the end of the scope. The compiler still regards it as held, so
// the scope should consist of one call.
class MutexUnlock {
 public:
  explicit MutexUnlock(Mutex& mutex) DQLITE_THREAD_ATTRIBUTE(no_thread_safety_analysis) : mutex_(mutex) {
    mutex_.unlock();
  }
  ~MutexUnlock() DQLITE_THREAD_ATTRIBUTE(no_thread_safety_analysis) { mutex_.lock(); }
  MutexUnlock(const MutexUnlock&) = delete;
  MutexUnlock& operator=(const MutexUnlock&) = delete;

 private:
  Mutex& mutex_;
};

// For fields that many threads read, and only one thread at a time changes.
class DQLITE_THREAD_ATTRIBUTE(capability("mutex")) SharedMutex {
 public:
  // States that the calling thread is the one that changes the fields, so that it may read them without the lock.
  void assume_writer() const DQLITE_THREAD_ATTRIBUTE(assert_shared_capability()) {}

 private:
  friend class SharedLock;
  friend class ExclusiveLock;
  std::shared_mutex mutex_;
};

class DQLITE_THREAD_ATTRIBUTE(scoped_lockable) SharedLock {
 public:
  explicit SharedLock(SharedMutex& mutex) DQLITE_THREAD_ATTRIBUTE(acquire_shared_capability(mutex))
      : lock_(mutex.mutex_) {}
  ~SharedLock() DQLITE_THREAD_ATTRIBUTE(release_capability()) = default;

 private:
  std::shared_lock<std::shared_mutex> lock_;
};

class DQLITE_THREAD_ATTRIBUTE(scoped_lockable) ExclusiveLock {
 public:
  explicit ExclusiveLock(SharedMutex& mutex) DQLITE_THREAD_ATTRIBUTE(acquire_capability(mutex))
      : lock_(mutex.mutex_) {}
  ~ExclusiveLock() DQLITE_THREAD_ATTRIBUTE(release_capability()) = default;

 private:
  std::unique_lock<std::shared_mutex> lock_;
};

// With musl, std::condition_variable measures time by the system clock: setting that back would prolong a wait.
class Condition {
 public:
  Condition();
  ~Condition() { ::pthread_cond_destroy(&condition_); }
  Condition(const Condition&) = delete;
  Condition& operator=(const Condition&) = delete;

  void wait(Mutex& mutex) DQLITE_REQUIRES(mutex) {
    ::pthread_cond_wait(&condition_, mutex.mutex_.native_handle());
  }
  // Returns false if the deadline has passed.
  bool wait_until(Mutex& mutex, std::chrono::steady_clock::time_point deadline) DQLITE_REQUIRES(mutex);
  void notify_one() { ::pthread_cond_signal(&condition_); }
  void notify_all() { ::pthread_cond_broadcast(&condition_); }

 private:
  pthread_cond_t condition_{};
};

}  // namespace dqlite
