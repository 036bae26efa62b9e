#include "vfs/lock/write_predictor.h"

#include <CppUTest/TestHarness.h>

#include <random>

using dqlite::vfs::kLockTimings;
using dqlite::vfs::WritePredictor;

TEST_GROUP(WritePredictor) {
  WritePredictor write_predictor;
};

TEST(WritePredictor, statements_that_differ_in_their_literals_are_one) {
  const size_t fingerprint =
      WritePredictor::fingerprint("SELECT x FROM t WHERE id = 17 AND name = 'O''Brien'");
  CHECK_EQUAL(fingerprint, WritePredictor::fingerprint("SELECT x FROM t WHERE id = 4 AND name = 'Ada'"));
  CHECK_EQUAL(fingerprint, WritePredictor::fingerprint("  SELECT x FROM t\n WHERE id = 4 AND name = 'Ada';"));
  CHECK_FALSE(fingerprint ==
              WritePredictor::fingerprint("SELECT y FROM t WHERE id = 17 AND name = 'O''Brien'"));
  CHECK_EQUAL(0U, WritePredictor::fingerprint(nullptr));
  CHECK_FALSE(write_predictor.writes_later(0));
}

TEST(WritePredictor, one_write_is_remembered_until_four_in_a_row_only_read) {
  const size_t fingerprint = WritePredictor::fingerprint("SELECT 1");
  CHECK_FALSE(write_predictor.writes_later(fingerprint));
  write_predictor.only_read(fingerprint);
  for (int round = 0; round < 2; round++) {
    write_predictor.wrote(fingerprint, {}, kLockTimings);
    for (int i = 0; i < 4; i++) {
      CHECK_TRUE(write_predictor.writes_later(fingerprint));
      write_predictor.only_read(fingerprint);
    }
    CHECK_FALSE(write_predictor.writes_later(fingerprint));
  }
}

TEST(WritePredictor, transactions_lock_first_if_they_write_soon_or_conflict_often) {
  using std::chrono::milliseconds;
  const size_t fingerprint = WritePredictor::fingerprint("SELECT 1");
  write_predictor.wrote(fingerprint, {}, kLockTimings);
  CHECK_TRUE(write_predictor.wants_lock(fingerprint, kLockTimings));
  write_predictor.wrote(fingerprint, milliseconds(3), kLockTimings);  // one slow transaction changes nothing
  CHECK_TRUE(write_predictor.wants_lock(fingerprint, kLockTimings));
  for (int i = 0; i < 9; i++) write_predictor.wrote(fingerprint, milliseconds(20), kLockTimings);
  CHECK_FALSE(write_predictor.wants_lock(fingerprint, kLockTimings));
  for (int i = 0; i < 4; i++)
    write_predictor.went_without(fingerprint, true);  // a few conflicts may be chance
  CHECK_FALSE(write_predictor.wants_lock(fingerprint, kLockTimings));
  for (int i = 0; i < 9; i++) write_predictor.went_without(fingerprint, true);
  CHECK_TRUE(write_predictor.wants_lock(fingerprint, kLockTimings));
  int had = 0;
  for (; write_predictor.wants_lock(fingerprint, kLockTimings); had++)
    write_predictor.had_lock(fingerprint, kLockTimings);
  CHECK(had > 2000);               // after these, one transaction tries without the lock
  for (int i = 0; i < 400; i++) {  // the first of these conflicts begin further periods
    CHECK_TRUE(i < 100 || !write_predictor.wants_lock(fingerprint, kLockTimings));
    while (write_predictor.wants_lock(fingerprint, kLockTimings))
      write_predictor.had_lock(fingerprint, kLockTimings);
    write_predictor.went_without(fingerprint, i % 40 == 0);
  }
  for (int i = 0; i < 50; i++) {
    write_predictor.wrote(fingerprint, milliseconds(150), kLockTimings);
    write_predictor.went_without(fingerprint, true);
  }
  CHECK_FALSE(write_predictor.wants_lock(fingerprint, kLockTimings));
}

TEST(WritePredictor, a_kind_that_always_conflicts_is_rarely_refused_and_forgiven_in_time) {
  const size_t fingerprint = WritePredictor::fingerprint("SELECT 1");
  const auto run = [&](int count, bool conflicts) {
    int without = 0;
    for (int i = 0; i < count; i++) {
      write_predictor.wrote(fingerprint, std::chrono::milliseconds(2), kLockTimings);
      const bool has_lock = write_predictor.wants_lock(fingerprint, kLockTimings);
      has_lock ? write_predictor.had_lock(fingerprint, kLockTimings)
               : write_predictor.went_without(fingerprint, conflicts);
      without += has_lock ? 0 : 1;
    }
    return without;
  };
  CHECK_COMPARE(run(10000, true), <=, 16);
  CHECK_COMPARE(run(40000, false), >=, 10000);  // a period lasts a minute at most
  LONGS_EQUAL(10000, run(10000, false));
}

TEST(WritePredictor, a_kind_that_keeps_conflicting_has_less_than_one_refusal_in_a_hundred) {
  for (const int think_ms : {1, 20}) {
    for (const int one_in : {1, 4, 10, 16}) {
      const size_t fingerprint = static_cast<size_t>(100 * think_ms + one_in) % 1024;
      int without = 0;
      int refused = 0;
      for (int i = 0; i < 5000; i++) {
        write_predictor.wrote(fingerprint, std::chrono::milliseconds(think_ms), kLockTimings);
        if (write_predictor.wants_lock(fingerprint, kLockTimings)) {
          write_predictor.had_lock(fingerprint, kLockTimings);
          continue;
        }
        const bool is_refused = ++without % one_in == 0;
        write_predictor.went_without(fingerprint, is_refused);
        refused += is_refused && i >= 500 ? 1 : 0;
      }
      CHECK_COMPARE(refused, <=, 2);
    }
  }
}

TEST(WritePredictor, a_kind_that_rarely_conflicts_never_locks_first) {
  const size_t fingerprint = WritePredictor::fingerprint("SELECT 1");
  std::minstd_rand random(1);
  for (int i = 0; i < 100000; i++) {
    write_predictor.wrote(fingerprint, std::chrono::milliseconds(20), kLockTimings);
    write_predictor.went_without(fingerprint, random() % 100 == 0);
    CHECK_FALSE(write_predictor.wants_lock(fingerprint, kLockTimings));
  }
}

TEST(WritePredictor, a_kind_that_becomes_slow_keeps_others_waiting_once) {
  const size_t fingerprint = WritePredictor::fingerprint("SELECT 1");
  for (int i = 0; i < 13; i++) {
    write_predictor.wrote(fingerprint, std::chrono::milliseconds(20), kLockTimings);
    write_predictor.went_without(fingerprint, true);
  }
  CHECK_TRUE(write_predictor.wants_lock(fingerprint, kLockTimings));
  write_predictor.wrote(fingerprint, std::chrono::milliseconds(150), kLockTimings);
  write_predictor.had_lock(fingerprint, kLockTimings);
  CHECK_FALSE(write_predictor.wants_lock(fingerprint, kLockTimings));
}

TEST(WritePredictor, a_kind_is_judged_by_the_share_of_its_recent_writers) {
  const size_t fingerprint = WritePredictor::fingerprint("SELECT 1");
  const auto run = [&](int writers_in_twenty) {
    for (int i = 0; i < 200; i++) {
      if (i * writers_in_twenty % 20 < writers_in_twenty) {
        write_predictor.wrote(fingerprint, {}, kLockTimings);
      } else {
        write_predictor.only_read(fingerprint);
      }
    }
  };
  write_predictor.wrote(fingerprint, {}, kLockTimings);
  CHECK_FALSE(write_predictor.nearly_always_writes(fingerprint));

  for (const int writers_in_twenty : {20, 2, 19, 10, 0, 20, 15, 4}) {
    run(writers_in_twenty);
    CHECK_EQUAL(writers_in_twenty >= 19, write_predictor.nearly_always_writes(fingerprint));
    CHECK_EQUAL(writers_in_twenty > 4, write_predictor.wants_lock(fingerprint, kLockTimings));
  }
}

TEST(WritePredictor, a_kind_that_mostly_reads_never_locks_first) {
  const size_t fingerprint = WritePredictor::fingerprint("SELECT 1");
  for (int i = 0; i < 100; i++) {
    for (int k = 0; k < 9; k++) write_predictor.only_read(fingerprint);
    write_predictor.wrote(fingerprint, {}, kLockTimings);
    write_predictor.went_without(fingerprint, true);
    CHECK_FALSE(write_predictor.wants_lock(fingerprint, kLockTimings));
  }
  CHECK_FALSE(write_predictor.is_pessimistic(fingerprint));
}

TEST(WritePredictor, a_pessimistic_period_has_no_effect_once_its_kind_mostly_reads) {
  const size_t fingerprint = WritePredictor::fingerprint("SELECT 1");
  while (!write_predictor.is_pessimistic(fingerprint)) {
    write_predictor.wrote(fingerprint, std::chrono::milliseconds(2), kLockTimings);
    write_predictor.went_without(fingerprint, true);
  }
  while (!write_predictor.mostly_reads(fingerprint)) write_predictor.only_read(fingerprint);
  CHECK_FALSE(write_predictor.wants_lock(fingerprint, kLockTimings));
}

TEST(WritePredictor, a_kind_rarely_writes_only_until_its_last_writer_is_forgotten) {
  const size_t fingerprint = WritePredictor::fingerprint("SELECT 1");
  for (int i = 0; i < 9; i++) write_predictor.only_read(fingerprint);
  CHECK_FALSE(write_predictor.rarely_writes(fingerprint));
  write_predictor.wrote(fingerprint, {}, kLockTimings);
  CHECK_TRUE(write_predictor.rarely_writes(fingerprint));
  for (int i = 0; i < 64; i++) write_predictor.only_read(fingerprint);
  CHECK_FALSE(write_predictor.rarely_writes(fingerprint));
}

TEST(WritePredictor, time_to_write_is_twice_the_longest_of_late_and_bounded) {
  using std::chrono::milliseconds;
  const size_t fingerprint = WritePredictor::fingerprint("SELECT 1");
  CHECK_EQUAL(0, write_predictor.time_to_write(fingerprint, kLockTimings) / milliseconds(1));
  write_predictor.wrote(fingerprint, milliseconds(100), kLockTimings);
  CHECK_EQUAL(200, write_predictor.time_to_write(fingerprint, kLockTimings) / milliseconds(1));
  write_predictor.wrote(fingerprint, milliseconds(20),
                        kLockTimings);  // one quick transaction changes the estimate little
  CHECK_EQUAL(180, write_predictor.time_to_write(fingerprint, kLockTimings) / milliseconds(1));
  for (int i = 0; i < 50; i++) write_predictor.wrote(fingerprint, milliseconds(20), kLockTimings);
  CHECK_TRUE(write_predictor.time_to_write(fingerprint, kLockTimings) < milliseconds(60));
  write_predictor.wrote(fingerprint, std::chrono::hours(1), kLockTimings);
  CHECK_TRUE(write_predictor.time_to_write(fingerprint, kLockTimings) == kLockTimings.max_think_time);
}
