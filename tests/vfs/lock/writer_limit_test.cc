#include "vfs/lock/writer_limit.h"

#include <CppUTest/TestHarness.h>

using dqlite::Deadline;
using dqlite::vfs::kLockTimings;
using dqlite::vfs::WriterLimit;

TEST_GROUP(WriterLimit) {
  WriterLimit limit;
  Deadline now = Deadline() + std::chrono::hours(24);

  void record(int count, bool was_refused) {
    for (int i = 0; i < count; i++) limit.record(was_refused);
  }
  void lower_to(size_t writers) {
    while (limit.most_writers() != writers) limit.record(true);
  }
  WriterLimit::Ticket enter() {
    return limit.enter(now, kLockTimings).value();
  }
  [[nodiscard]] bool is_reached() const {
    return limit.is_reached(now, kLockTimings);
  }
};

TEST(WriterLimit, there_is_no_limit_while_few_writes_are_refused) {
  for (int i = 0; i < 100; i++) {
    record(1, true);
    CHECK_FALSE(limit.most_writers().has_value());
    CHECK_FALSE(limit.enter(now, kLockTimings).has_value());
    CHECK_FALSE(is_reached());
    record(45, false);
  }
}

TEST(WriterLimit, a_refusal_lowers_it_as_much_as_45_other_writes_raise_it) {
  record(2, true);
  LONGS_EQUAL(10, limit.most_writers().value());
  record(4, true);
  LONGS_EQUAL(8, limit.most_writers().value());

  record(2 * 45, false);
  LONGS_EQUAL(9, limit.most_writers().value());
  record(2 * 45, false);
  LONGS_EQUAL(10, limit.most_writers().value());
  record(1, false);
  CHECK_FALSE(limit.most_writers().has_value());
}

TEST(WriterLimit, any_number_of_refusals_leaves_one_writer_and_is_forgotten_after_900_writes) {
  record(100000, true);
  LONGS_EQUAL(1, limit.most_writers().value());
  CHECK_FALSE(is_reached());

  record(900, false);
  CHECK_FALSE(limit.most_writers().has_value());
}

TEST(WriterLimit, it_is_reached_until_a_writer_leaves) {
  lower_to(2);
  const WriterLimit::Ticket first = enter();
  CHECK_FALSE(is_reached());
  enter();
  CHECK_TRUE(is_reached());

  limit.leave(first);
  CHECK_FALSE(is_reached());
}

TEST(WriterLimit, writers_that_never_leave_expire_and_free_their_entries) {
  lower_to(1);
  while (limit.enter(now, kLockTimings)) CHECK_TRUE(is_reached());
  now += kLockTimings.writer_expiry / 2;
  CHECK_TRUE(is_reached());

  now += kLockTimings.writer_expiry / 2;
  CHECK_FALSE(is_reached());
  enter();
  CHECK_TRUE(is_reached());
}

TEST(WriterLimit, a_writer_that_resumes_does_not_free_the_entry_of_its_successor) {
  lower_to(1);
  const WriterLimit::Ticket suspended = enter();
  now += kLockTimings.writer_expiry;
  LONGS_EQUAL(suspended.entry, enter().entry);

  limit.leave(suspended);
  CHECK_TRUE(is_reached());
}

TEST(WriterLimit, a_writer_whose_clock_is_far_ahead_does_not_close_it) {
  lower_to(1);
  limit.enter(now + std::chrono::hours(1), kLockTimings);
  CHECK_FALSE(is_reached());

  limit.enter(now + std::chrono::microseconds(1), kLockTimings);
  CHECK_TRUE(is_reached());
}

TEST(WriterLimit, a_free_entry_does_not_count_when_the_clock_has_just_started) {
  lower_to(1);
  now = Deadline() + std::chrono::milliseconds(1);
  CHECK_FALSE(is_reached());
}
