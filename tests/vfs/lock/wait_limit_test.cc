#include "vfs/lock/wait_limit.h"

#include "tests/vfs/fixture.h"

using namespace dqlite;
using namespace dqlite::vfs;

TEST_GROUP(WaitLimit) {
  using Purpose = WaitLimit::Purpose;
  static constexpr int kBusyTimeoutMs = 5000;

  struct Situation {
    Purpose purpose = Purpose::kWrite;
    OtherLocks others = OtherLocks::kNone;
    bool is_remote = false;
    bool is_this_thread = false;
    bool is_last_thread = false;
    bool is_writing = true;
    bool has_slept = true;
    bool has_commits = false;
    int timeout_ms = kBusyTimeoutMs;
  };

  AppThreads threads;
  Deadline now;

  void show_that_threads_run() {
    const AppThreads::Waiting waiting(threads);
    threads.called();
  }
  // Returns how many milliseconds a transaction waits for a lock that it never gets.
  int wait_ms(const Situation& given) {
    WaitLimit limit(
        given.purpose, [&] { return given.others; }, threads, kLockTimings, now);
    for (int ms = 0; ms < given.timeout_ms; ms++, now += std::chrono::milliseconds(1)) {
      const BlockingWriteLock::Holder holder{true, given.is_remote, given.is_this_thread,
                                             std::chrono::milliseconds(given.is_writing ? ms : 0),
                                             given.is_writing};
      if (!limit.allows_wait(given.has_commits ? static_cast<uint64_t>(ms) : 0, now) ||
          !limit.allows_wait_for(holder, given.is_last_thread, given.has_slept, now))
        return ms;
    }
    limit.timed_out(now);
    return given.timeout_ms;
  }
};

TEST(WaitLimit, a_write_waits_for_another_process_until_the_busy_timeout) {
  LONGS_EQUAL(kBusyTimeoutMs, wait_ms({.is_remote = true, .is_last_thread = true}));
  LONGS_EQUAL(3000, wait_ms({.purpose = Purpose::kLikelyWrite, .is_remote = true}));
  LONGS_EQUAL(50, wait_ms({.purpose = Purpose::kRead, .is_remote = true}));
}

TEST(WaitLimit, a_write_waits_behind_a_thread_that_waits_for_its_lease) {
  for (int i = 0; i < 2; i++)
    LONGS_EQUAL(kBusyTimeoutMs, wait_ms({.is_last_thread = true, .is_writing = false}));
}

TEST(WaitLimit, V_B1_an_interpreter_with_a_global_lock_stalls_at_growing_intervals) {
  for (const int minutes : {1, 2, 4}) {
    LONGS_EQUAL(1000, wait_ms({}));
    now += std::chrono::seconds(60 * minutes - 1);
    LONGS_EQUAL(5, wait_ms({}));
    LONGS_EQUAL(1000, wait_ms({.has_slept = false}));
  }
}

TEST(WaitLimit, a_busy_timeout_counts_as_a_deadlock_unless_it_is_very_short) {
  wait_ms({.timeout_ms = 10});
  LONGS_EQUAL(500, wait_ms({.timeout_ms = 500}));
  LONGS_EQUAL(5, wait_ms({}));
}

TEST(WaitLimit, P17_the_last_free_thread_gives_up_early_only_after_a_deadlock) {
  show_that_threads_run();
  LONGS_EQUAL(5, wait_ms({.purpose = Purpose::kLikelyWrite, .is_last_thread = true}));
  LONGS_EQUAL(1000, wait_ms({}));
  LONGS_EQUAL(1000, wait_ms({.is_last_thread = true}));
  LONGS_EQUAL(5, wait_ms({.is_last_thread = true}));
  LONGS_EQUAL(1000, wait_ms({}));
}

TEST(WaitLimit, G22_a_writer_on_the_same_thread_is_awaited_only_if_connections_change_threads) {
  show_that_threads_run();
  LONGS_EQUAL(0, wait_ms({.is_this_thread = true}));
  LONGS_EQUAL(kBusyTimeoutMs, wait_ms({.is_this_thread = true, .is_writing = false}));
  threads.connection_moved();
  LONGS_EQUAL(1000, wait_ms({.is_this_thread = true, .has_slept = false}));
  LONGS_EQUAL(5, wait_ms({.is_this_thread = true, .has_slept = false}));
}

TEST(WaitLimit, G21_a_second_lock_is_awaited_while_its_database_has_commits) {
  LONGS_EQUAL(kBusyTimeoutMs,
              wait_ms({.others = OtherLocks::kOutOfOrder, .is_remote = true, .has_commits = true}));
  LONGS_EQUAL(500, wait_ms({.others = OtherLocks::kOutOfOrder, .is_remote = true}));
  LONGS_EQUAL(2, wait_ms({.others = OtherLocks::kOutOfOrder, .is_remote = true}));
  LONGS_EQUAL(50, wait_ms({.others = OtherLocks::kInOrder, .is_remote = true}));
  now += kLockTimings.deadlock_memory;
  LONGS_EQUAL(1000, wait_ms({.others = OtherLocks::kInOrder, .is_remote = true}));
}
