#include "codec/base/threads/worker.h"

#include <CppUTest/TestHarness.h>
#include <pthread.h>

#include <atomic>
#include <future>
#include <new>
#include <string>

using dqlite::Cancel;
using dqlite::Clock;
using dqlite::Deadline;
using dqlite::base::Worker;

TEST_GROUP(Worker) {
  std::atomic<int> steps{0};

  Deadline count(Deadline next = Worker::kWhenWoken) {
    steps++;
    return next;
  }
  bool reaches(int wanted) const {
    const Deadline end = Clock::now() + std::chrono::seconds(60);
    while (steps < wanted && Clock::now() < end) std::this_thread::yield();
    return steps >= wanted;
  }
};

TEST(Worker, makes_one_step_at_the_start_and_one_after_each_wake) {
  Worker worker("test", [this] { return count(); });
  CHECK_FALSE(worker.is_running());
  worker.start();
  CHECK(worker.try_start().is_ok());
  CHECK(worker.is_running());
  CHECK(reaches(1));
  worker.wake();
  CHECK(reaches(2));
  worker.join();
  LONGS_EQUAL(2, steps);
}

TEST(Worker, a_wake_during_a_step_causes_another_step) {
  Worker worker("test", [&] {
    if (steps == 0 && worker.is_this_thread()) worker.wake();
    return count();
  });
  worker.start();
  CHECK(reaches(2));
  CHECK_FALSE(worker.is_this_thread());
}

TEST(Worker, a_step_is_made_at_the_time_that_was_asked_for) {
  Deadline due = Clock::now() + std::chrono::milliseconds(2);
  std::atomic<bool> was_early{false};
  Worker worker("test", [&] {
    if (Clock::now() < due) was_early = true;
    due = Clock::now() + std::chrono::milliseconds(2);
    return count(due);
  });
  worker.start(due);
  CHECK(reaches(3));
  CHECK_FALSE(was_early);
}

TEST(Worker, a_step_that_throws_is_repeated_after_a_pause) {
  const Deadline begin = Clock::now();
  Worker worker("test", [&] {
    if (++steps > 1) return Worker::kWhenWoken;
    worker.wake();
    throw std::bad_alloc();
  });
  worker.start();
  CHECK(reaches(2));
  CHECK(Clock::now() >= begin + Worker::kPauseAfterException);
}

TEST(Worker, join_ends_a_sleep_and_waits_for_the_step) {
  Worker worker("test", [&] {
    steps++;
    return worker.sleep_until(Deadline::max()) ? Worker::kWhenWoken : count();
  });
  CHECK(worker.sleep_until(Clock::now()));
  worker.start();
  CHECK(reaches(1));
  worker.join();
  LONGS_EQUAL(2, steps);
}

TEST(Worker, cannot_be_started_after_it_was_stopped) {
  Worker worker("test", [this] { return count(); });
  worker.stop();
  worker.start();
  CHECK(worker.is_stopping());
  CHECK_FALSE(worker.is_running());
}

TEST(Worker, a_detached_call_outlives_a_caller_that_gives_up) {
  std::promise<void> release;
  std::promise<std::string> name;
  std::future<std::string> named = name.get_future();
  auto hangs = [released = release.get_future(), name = std::move(name)]() mutable {
    released.wait();
    char text[16] = "";
    pthread_getname_np(pthread_self(), text, sizeof(text));
    name.set_value(text);
  };
  CHECK(dqlite::base::run_detached("hangs", std::move(hangs)).wait_until(Clock::now()) ==
        std::future_status::timeout);
  release.set_value();
  STRCMP_EQUAL("hangs", named.get().c_str());
  LONGS_EQUAL(7, dqlite::base::run_detached("returns", [] { return 7; }).get());
}

TEST(Worker, a_cancel_without_a_function_never_cancels) {
  CHECK_FALSE(Cancel()());
  CHECK(Cancel([] { return true; })());
}
