#include "raft/loop/serial_executor.h"

#include <thread>

#include "tests/raft/node/test_node.h"

using namespace dqlite;
using namespace dqlite::raft;

TEST_GROUP(ThreadExecutor) {
  ThreadExecutor executor;
  std::atomic<int> asked{0};  // number of the newest input
  std::atomic<int> seen{0};
  std::atomic<int> calls{0};
  std::atomic<int> ends{0};
  std::atomic<int> failures{0};
  std::function<void()> in_work = [] {};

  void start() {
    const auto work = [this] {
      calls++;
      in_work();
      seen.store(asked.load());
      seen.notify_all();
    };
    WORKS(executor.start("test", {work, [this] { ends++; }}, [this](const Status&) { failures++; }));
  }
  void teardown() override {
    executor.close();
    CHECK(executor.wait_ended(timeout()));
  }
  void wait_seen(int value) {
    for (int now = seen.load(); now != value; now = seen.load()) seen.wait(now);
  }
};

TEST(ThreadExecutor, it_works_after_every_wake_whatever_it_does_at_that_moment) {
  start();
  for (int round = 1; round <= 10000; round++) {
    asked.store(round);
    executor.wake();
    if (round % 3 != 0) wait_seen(round);
  }
  wait_seen(10000);
}

TEST(ThreadExecutor, many_wakes_are_one_call) {
  std::atomic<bool> entered{false};
  std::atomic<bool> resume{false};
  in_work = [&] {
    entered = true;
    entered.notify_all();
    resume.wait(false);
  };
  start();
  executor.wake();
  entered.wait(false);
  for (int i = 0; i < 100; i++) executor.wake();
  asked = 1;
  resume = true;
  resume.notify_all();
  CHECK(eventually([this] { return calls == 2; }));
  executor.close();
  CHECK(executor.wait_ended(timeout()));
  LONGS_EQUAL(3, calls);
}

TEST(ThreadExecutor, at_the_close_it_works_once_more_and_then_ends) {
  start();
  asked = 7;
  executor.close();
  CHECK(executor.wait_ended(timeout()));
  LONGS_EQUAL(7, seen);
  LONGS_EQUAL(1, calls);
  LONGS_EQUAL(1, ends);
}

TEST(ThreadExecutor, after_a_rest_it_works_unasked) {
  in_work = [this] {
    if (calls == 1) executor.rest(std::chrono::milliseconds(5));
  };
  start();
  executor.wake();
  CHECK(eventually([this] { return calls >= 2; }));
}

TEST(ThreadExecutor, a_wake_does_not_shorten_a_rest_and_the_close_does) {
  in_work = [this] { executor.rest(std::chrono::hours(1)); };
  start();
  asked = 1;
  executor.wake();
  wait_seen(1);
  executor.wake();
  executor.close();
  CHECK(executor.wait_ended(timeout()));
  LONGS_EQUAL(2, calls);
}

TEST(ThreadExecutor, an_exception_ends_it_and_is_told) {
  in_work = [] { throw std::bad_alloc(); };
  start();
  executor.wake();
  CHECK(executor.wait_ended(timeout()));
  LONGS_EQUAL(1, failures);
  LONGS_EQUAL(0, ends);
}

TEST(ThreadExecutor, it_works_on_the_thread_of_whoever_has_the_time) {
  std::thread::id worker;
  in_work = [&] { worker = std::this_thread::get_id(); };
  start();
  CHECK(eventually([this] { return executor.work_here(); }));  // works once the executor's own thread is idle
  CHECK(worker == std::this_thread::get_id());
  LONGS_EQUAL(1, calls);
  in_work = [] {};
}

TEST(ThreadExecutor, what_comes_while_another_thread_works_for_it_is_done_by_its_own) {
  std::thread::id worker;
  in_work = [&] {
    worker = std::this_thread::get_id();
    if (calls == 1) {
      CHECK_FALSE(executor.work_here());
      asked = 1;
      executor.wake();
    }
  };
  start();
  CHECK(eventually([this] { return executor.work_here(); }));
  CHECK(eventually([this] { return calls == 2; }));
  executor.close();
  CHECK(executor.wait_ended(timeout()));
  CHECK(worker != std::this_thread::get_id());
}

TEST(ThreadExecutor, one_that_rests_is_left_alone_wherever_it_worked) {
  in_work = [&] {
    if (calls == 1) executor.rest(std::chrono::milliseconds(50));
  };
  start();
  CHECK(eventually([this] { return executor.work_here(); }));
  CHECK_FALSE(executor.work_here());
  CHECK(eventually([this] { return calls == 2; }));
}

TEST(ThreadExecutor, an_exception_on_another_thread_is_the_lanes_own) {
  in_work = [] { throw std::bad_alloc(); };
  start();
  CHECK(eventually([this] { return executor.work_here(); }));
  CHECK_FALSE(executor.work_here());
  CHECK(executor.wait_ended(timeout()));
  LONGS_EQUAL(1, failures);
  LONGS_EQUAL(0, ends);
}
