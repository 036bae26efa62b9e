// The queue is first come, first served. Each waiter is woken alone, and no wake-up is lost.

#include "vfs/lock/write_lock.h"

#include <CppUTest/TestHarness.h>

#include <atomic>
#include <future>
#include <thread>
#include <vector>

using namespace dqlite::vfs;
using std::chrono::milliseconds;
using std::chrono::seconds;

namespace {

WriteLock::Time after(std::chrono::nanoseconds time) {
  return std::chrono::steady_clock::now() + time;
}

constexpr seconds kLong{60};  // longer than any test that passes

}  // namespace

TEST_GROUP(WriteLock) {
  // Reservations do not expire, however long the machine pauses. Tests of expired reservations, and of
  // overtaking, use a turn of their own.
  WriteLock write_lock{{kLong, kLong, milliseconds(0)}};
  int keys[8] = {};

  WriteLock::Owner owner(int number) {
    return &keys[number];
  }
  // Lets owner `number` wait on a thread of its own until it has the turn.
  std::future<bool> wait_on_a_thread(int number) {
    return wait_on_a_thread(number, write_lock);
  }
  std::future<bool> wait_on_a_thread(int number, WriteLock& awaited) {
    CHECK_FALSE(awaited.take(owner(number)));
    size_t sleeping = awaited.sleeping();
    auto result =
        std::async(std::launch::async, [&, number] { return awaited.await(owner(number), after(kLong)); });
    while (awaited.sleeping() == sleeping) std::this_thread::yield();
    return result;
  }
};

TEST(WriteLock, a_free_turn_is_taken_at_once_and_again_by_its_holder) {
  CHECK_TRUE(write_lock.take(owner(0)));
  CHECK_TRUE(write_lock.take(owner(0)));
  CHECK_TRUE(write_lock.holds(owner(0)));
  CHECK_FALSE(write_lock.take(owner(1)));
  CHECK_TRUE(write_lock.has_ticket(owner(1)));
  write_lock.release(owner(0));
  CHECK_TRUE(write_lock.take(owner(1)));
  CHECK_FALSE(write_lock.has_ticket(owner(1)));
}

TEST(WriteLock, waiters_get_it_in_the_order_they_came) {
  write_lock.take(owner(0));
  auto first = wait_on_a_thread(1);
  auto second = wait_on_a_thread(2);
  auto third = wait_on_a_thread(3);
  LONGS_EQUAL(3, write_lock.waiting());
  write_lock.release(owner(0));
  CHECK_TRUE(first.get());
  CHECK_TRUE(second.wait_for(milliseconds(0)) == std::future_status::timeout);
  CHECK_TRUE(write_lock.take(owner(1)));
  write_lock.release(owner(1));
  CHECK_TRUE(second.get());
  CHECK_TRUE(write_lock.take(owner(2)));
  write_lock.release(owner(2));
  CHECK_TRUE(third.get());
}

TEST(WriteLock, nobody_overtakes_a_waiter_when_the_time_for_that_is_over) {
  write_lock.take(owner(0));
  auto waiter = wait_on_a_thread(1);
  write_lock.release(owner(0));
  CHECK_FALSE(write_lock.take(owner(2)));  // the turn is reserved for the waiter, even before that wakes up
  CHECK_TRUE(waiter.get());
  CHECK_TRUE(write_lock.take(owner(1)));
}

// The scheduler decides whether the waiter is awake in time, so this tries until it was not.
TEST(WriteLock, only_a_newcomer_overtakes_a_waiter_that_is_not_awake_yet) {
  WriteLock lenient{{kLong, kLong, kLong}};
  for (const bool is_deferred : {false, true}) {
    bool has_overtaken = false;
    for (const WriteLock::Time end = after(kLong); !has_overtaken && after({}) < end;) {
      lenient.take(owner(0));
      auto waiter = wait_on_a_thread(1, lenient);
      CHECK_FALSE(lenient.take(owner(2)) || lenient.await(owner(2), after({})));
      if (is_deferred) lenient.step_back(owner(3));
      lenient.release(owner(0));
      CHECK_FALSE(lenient.take(owner(2)));
      CHECK_FALSE(lenient.take(owner(4), false));
      has_overtaken =
          is_deferred ? lenient.take_before_snapshot(owner(3), after({})) : lenient.take(owner(3));
      CHECK_EQUAL(!has_overtaken, lenient.holds(owner(1)));
      lenient.release(owner(3));
      CHECK_TRUE(waiter.get());
      CHECK_FALSE(lenient.take(owner(3)));
      for (int number = 1; number <= 4; number++) lenient.release(owner(number));
    }
    CHECK_TRUE(has_overtaken);
  }
}

TEST(WriteLock, a_reservation_that_is_not_used_goes_to_the_next_waiter) {
  WriteLock hasty;
  hasty.take(owner(0));
  auto first = wait_on_a_thread(1, hasty);
  auto second = wait_on_a_thread(2, hasty);
  hasty.release(owner(0));
  CHECK_TRUE(first.get());   // the first one does not take the turn
  CHECK_TRUE(second.get());  // the second one finds that out by itself
  CHECK_TRUE(hasty.holds(owner(2)));
}

TEST(WriteLock, V_B4_who_was_passed_over_keeps_its_place_and_takes_it_before_its_snapshot) {
  write_lock.take(owner(0));
  CHECK_FALSE(write_lock.take(owner(1)));  // this owner does not wait in `await`
  CHECK_FALSE(write_lock.was_skipped(owner(1)));
  auto second = wait_on_a_thread(2);
  write_lock.release(owner(0));
  CHECK_TRUE(second.get());
  CHECK_TRUE(write_lock.was_skipped(owner(1)));
  CHECK_TRUE(write_lock.take(owner(2)));
  auto third = wait_on_a_thread(3);
  auto skipped = std::async(std::launch::async,
                            [this] { return write_lock.take_before_snapshot(owner(1), after(kLong)); });
  while (write_lock.sleeping() < 2) std::this_thread::yield();
  write_lock.release(owner(2));
  CHECK_TRUE(skipped.get());  // owner 1 comes before those that asked later
  CHECK_FALSE(write_lock.was_skipped(owner(1)));
  CHECK_TRUE(write_lock.take(owner(1)));
  write_lock.release(owner(1));
  CHECK_TRUE(third.get());
}

TEST(WriteLock, B1_who_steps_back_from_the_turn_is_the_first_in_line) {
  write_lock.take(owner(0));
  CHECK_FALSE(write_lock.take(owner(1)));
  write_lock.step_back(owner(0));
  CHECK_FALSE(write_lock.holds(owner(0)));
  CHECK_TRUE(write_lock.was_skipped(owner(0)));
  CHECK_TRUE(write_lock.take(owner(1)));  // the turn was free for another one
  write_lock.release(owner(1));
  CHECK_TRUE(write_lock.take_before_snapshot(owner(0), after(kLong)));
  CHECK_FALSE(write_lock.take(owner(2)));
  CHECK_TRUE(write_lock.take(owner(0)));
}

TEST(WriteLock, B1_a_reservation_for_a_reader_is_one_and_is_not_renewed_by_itself) {
  WriteLock hasty{{milliseconds(10), seconds(1)}};
  hasty.take(owner(0));
  hasty.step_back(owner(0));
  CHECK_TRUE(hasty.take_before_snapshot(owner(0), after(kLong)));
  CHECK_FALSE(hasty.has_ticket(owner(0)));
  CHECK_FALSE(hasty.was_skipped(owner(0)));
  CHECK_FALSE(hasty.take(owner(1)));
  CHECK_TRUE(hasty.await(owner(1), after(kLong)));  // when the reservation has expired
  CHECK_FALSE(hasty.holds(owner(0)));
}

TEST(WriteLock, V_B1_nobody_waits_to_read_for_another_of_the_same_thread) {
  write_lock.take(owner(0));
  write_lock.step_back(owner(1));
  CHECK_FALSE(write_lock.take_before_snapshot(owner(1), after(kLong)));
  auto elsewhere =
      std::async(std::launch::async, [&] { return write_lock.take_before_snapshot(owner(1), after(kLong)); });
  while (write_lock.sleeping() == 0) std::this_thread::yield();
  write_lock.release(owner(0));
  CHECK_TRUE(elsewhere.get());
}

TEST(WriteLock, a_wait_ends_at_its_deadline_and_the_place_is_kept) {
  write_lock.take(owner(0));
  CHECK_FALSE(write_lock.take(owner(1)));
  CHECK_FALSE(write_lock.await(owner(1), after(milliseconds(1))));
  CHECK_TRUE(write_lock.has_ticket(owner(1)));
  CHECK_FALSE(write_lock.await(owner(2), after(kLong)));  // returns at once without a ticket
}

TEST(WriteLock, a_reservation_can_be_made_again_by_who_needs_a_newer_snapshot) {
  write_lock.take(owner(0));
  write_lock.reserve_again(owner(0));
  CHECK_TRUE(write_lock.has_ticket(owner(0)));
  CHECK_TRUE(write_lock.await(owner(0), after(kLong)));  // returns at once
  CHECK_TRUE(write_lock.take(owner(0)));
}

TEST(WriteLock, the_end_of_a_term_takes_the_turn_and_sends_everybody_back_to_ask_again) {
  write_lock.take(owner(0));
  auto first = wait_on_a_thread(1);
  auto second = wait_on_a_thread(2);
  write_lock.end_term();
  CHECK_FALSE(first.get());
  CHECK_FALSE(second.get());
  CHECK_TRUE(write_lock.has_ticket(owner(1)));
  CHECK_FALSE(write_lock.holds(owner(0)));
  write_lock.release(owner(0));  // called when its transaction ends
  CHECK_TRUE(write_lock.take(owner(3)));
}

TEST(WriteLock, a_ticket_goes_with_its_owner) {
  write_lock.take(owner(0));
  CHECK_FALSE(write_lock.take(owner(1)));
  write_lock.release(owner(1));
  CHECK_FALSE(write_lock.has_ticket(owner(1)));
  LONGS_EQUAL(0, write_lock.waiting());
}

TEST(WriteLock, eight_threads_all_come_to_their_turns_and_one_at_a_time) {
  constexpr int kTurns = 300;
  std::atomic<int> inside{0};
  std::atomic<int> overlaps{0};
  std::atomic<int> done{0};
  std::vector<std::thread> threads;
  for (int i = 0; i < 8; i++) {
    threads.emplace_back([&, i] {
      for (int n = 0; n < kTurns; n++) {
        while (!write_lock.take(owner(i))) {
          if (n % 7 == 3) {
            write_lock.take_before_snapshot(owner(i), after(milliseconds(5)));
          } else {
            write_lock.await(owner(i), after(kLong));
          }
        }
        if (inside.fetch_add(1) != 0) overlaps++;
        inside--;
        write_lock.release(owner(i));
        done++;
      }
    });
  }
  for (std::thread& thread : threads) thread.join();
  LONGS_EQUAL(0, overlaps.load());
  LONGS_EQUAL(8 * kTurns, done.load());
  LONGS_EQUAL(0, write_lock.waiting());
}

TEST(WriteLock, who_comes_with_the_ticket_that_another_thread_waits_with_takes_nothing_from_it) {
  write_lock.take(owner(0));
  auto waiter = wait_on_a_thread(1);
  CHECK_FALSE(write_lock.await(owner(1), after(milliseconds(1))));
  write_lock.release(owner(0));
  CHECK_TRUE(waiter.get());
}

TEST(WriteLock, P5_a_reservation_that_is_renewed_lasts_its_whole_time_again) {
  constexpr std::chrono::milliseconds kUpgrade{20};
  WriteLock renewed({.upgrade = kUpgrade});
  renewed.step_back(owner(0));
  CHECK_TRUE(renewed.take_before_snapshot(owner(0), std::chrono::steady_clock::now()));
  std::this_thread::sleep_for(kUpgrade);
  const auto renewed_at = std::chrono::steady_clock::now();
  CHECK_TRUE(renewed.keep(owner(0)));
  CHECK_TRUE(renewed.take(owner(1)) || renewed.await(owner(1), renewed_at + std::chrono::minutes(1)));
  CHECK_TRUE(std::chrono::steady_clock::now() >= renewed_at + kUpgrade);
}
