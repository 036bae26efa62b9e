// Threads sleep in the queue, and no wake-up is lost.

#include "vfs/lock/blocking_write_lock.h"

#include <CppUTest/TestHarness.h>
#include <sys/resource.h>

#include <array>
#include <atomic>
#include <future>

using namespace dqlite;
using namespace dqlite::vfs;

TEST_GROUP(BlockingWriteLock) {
  static constexpr Clock::duration kLong = std::chrono::minutes(2);  // longer than any test that passes
  static constexpr Clock::duration kShort = std::chrono::milliseconds(1);

  LockTimings timings;
  Checks checks;
  BlockingWriteLock lock{timings, checks};
  std::array<LockOwner, 8> owners;

  void teardown() override {
    CHECK_FALSE(checks.has_failed());
  }
  // Returns when the owner sleeps on a thread of its own. A wait that lasts until its deadline counts as refused.
  std::future<bool> start_waiting(size_t number, Clock::duration reservation = kLong) {
    CHECK_FALSE(lock.acquire(&owners[number], false));
    const size_t waiting = lock.queue_size().waiting;
    auto result = std::async(std::launch::async, [this, number, reservation] {
      const Deadline deadline = Clock::now() + kLong;
      return lock.wait(&owners[number], deadline, reservation) && Clock::now() < deadline;
    });
    while (lock.queue_size().waiting == waiting) std::this_thread::yield();
    return result;
  }
};

TEST(BlockingWriteLock, each_release_wakes_the_next_waiter_alone) {
  lock.acquire(&owners[0]);
  auto first = start_waiting(1);
  auto second = start_waiting(2);
  lock.release(&owners[0]);
  CHECK_TRUE(first.get());
  LONGS_EQUAL(1, lock.queue_size().waiting);
  lock.release(&owners[1]);
  CHECK_TRUE(second.get());
}

TEST(BlockingWriteLock, a_waiter_does_not_poll_while_the_lock_is_held) {
  lock.acquire(&owners[0]);
  lock.acquire(&owners[1]);
  const auto sleeps = [] {
    rusage usage{};
    ::getrusage(RUSAGE_THREAD, &usage);
    return usage.ru_nvcsw;
  };
  const long before = sleeps();
  CHECK_FALSE(lock.wait(&owners[1], Clock::now() + std::chrono::milliseconds(200), kLong));
  CHECK_COMPARE(sleeps() - before, <=, 3);
  CHECK_TRUE(lock.state(&owners[1]) == LockState::kQueued);
}

TEST(BlockingWriteLock, unused_reservations_expire_although_all_waiters_fell_asleep_before_them) {
  lock.acquire(&owners[0]);
  std::vector<std::future<bool>> waits;
  for (size_t number = 1; number < 5; number++) waits.push_back(start_waiting(number, kShort));
  lock.reserve(&owners[0], kShort);
  for (std::future<bool>& wait : waits) CHECK_TRUE(wait.get());
}

TEST(BlockingWriteLock, another_waiter_takes_over_the_timer_of_one_that_leaves) {
  lock.acquire(&owners[0]);
  auto waiter = start_waiting(1);
  lock.acquire(&owners[2]);
  lock.reserve(&owners[0], kLong / 2);
  CHECK_FALSE(lock.wait(&owners[2], Clock::now() + kShort, kLong));
  lock.renew(&owners[0], kShort);
  CHECK_TRUE(waiter.get());
}

TEST(BlockingWriteLock, an_idle_owner_does_not_wait) {
  CHECK_FALSE(lock.wait(&owners[0], Deadline::max(), kLong));
}

TEST(BlockingWriteLock, V_B1_the_holder_is_known_by_its_thread) {
  lock.acquire(&owners[0]);
  CHECK_TRUE(lock.holder().is_this_thread);
  auto waiter = start_waiting(1);
  lock.release(&owners[0]);
  CHECK_FALSE(lock.holder().is_this_thread);
  CHECK_TRUE(waiter.get());
  CHECK_FALSE(lock.holder().is_this_thread);
}

TEST(BlockingWriteLock, the_end_of_a_term_wakes_all_waiters) {
  lock.acquire(&owners[0]);
  auto first = start_waiting(1);
  auto second = start_waiting(2);
  lock.end_term();
  CHECK_TRUE(first.wait_for(kLong / 2) == std::future_status::ready);
  CHECK_FALSE(first.get() || second.get());
  LONGS_EQUAL(2, lock.queue_size().owners);
  CHECK_TRUE(lock.acquire(&owners[3]));
}

TEST(BlockingWriteLock, a_second_thread_with_the_same_owner_does_not_disturb_the_first) {
  lock.acquire(&owners[0]);
  auto waiter = start_waiting(1);
  CHECK_FALSE(lock.wait(&owners[1], Clock::now() + kShort, kLong));
  lock.release(&owners[0]);
  CHECK_TRUE(waiter.get());
}

TEST(BlockingWriteLock, a_member_is_told_on_which_machine_a_long_holder_runs) {
  owners[0] = {"process 7"};
  owners[1] = {"member of process 7", false};
  lock.acquire(&owners[0]);
  timings.long_hold = kLong;
  STRCMP_EQUAL("", lock.long_holder().c_str());
  timings.long_hold = {};
  CHECK_TRUE(lock.long_holder().starts_with("process 7, for ") && lock.long_holder().ends_with(" s"));
  CHECK_TRUE(lock.long_holder(true).ends_with(" s (on the leader's machine)"));
  lock.release(&owners[0]);
  lock.acquire(&owners[1]);
  CHECK_TRUE(lock.long_holder(true).ends_with(" s"));
}

TEST(BlockingWriteLock, a_hold_names_its_owner) {
  owners[0] = {"process 7"};
  CHECK_FALSE(lock.hold().has_value());

  lock.acquire(&owners[0]);
  CHECK_FALSE(lock.acquire(&owners[1]));
  STRCMP_EQUAL("process 7", lock.hold()->holder.c_str());
  LONGS_EQUAL(0, lock.hold()->waiters);  // a refused owner keeps its place, but may have given up

  lock.reserve(&owners[0], kLong);
  CHECK_FALSE(lock.hold().has_value());
}

TEST(BlockingWriteLock, eight_threads_hold_the_lock_one_at_a_time) {
  constexpr int kRounds = 300;
  int unprotected = 0;
  std::vector<std::jthread> threads;
  for (const LockOwner& owner : owners) {
    threads.emplace_back([&] {
      for (int round = 0; round < kRounds; round++) {
        if (round % 50 == 7 && lock.acquire(&owner)) lock.reserve(&owner, kShort);
        while (!lock.acquire(&owner))
          lock.wait(&owner, Clock::now() + (round % 7 == 3 ? kShort : kLong), kShort);
        const int before = unprotected;
        std::this_thread::yield();
        unprotected = before + 1;
        lock.release(&owner);
      }
    });
  }
  threads.clear();
  LONGS_EQUAL(owners.size() * kRounds, unprotected);
  LONGS_EQUAL(0, lock.queue_size().owners);
}
