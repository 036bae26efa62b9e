#include "raft/node/late_reads.h"

#include <CppUTest/TestHarness.h>

using dqlite::Deadline;
using dqlite::raft::LateReads;

TEST_GROUP(LateReads) {
  LateReads reads;

  static Deadline at_ms(int ms) {
    return Deadline(std::chrono::milliseconds(1000 + ms));
  }
};

TEST(LateReads, reads_are_late_from_a_wait_of_two_seconds_until_five_seconds_after_the_last) {
  reads.note_wait(at_ms(0), at_ms(1999));
  CHECK_FALSE(reads.are_late(at_ms(1999)));

  reads.note_wait(at_ms(0), at_ms(2000));
  reads.note_wait(at_ms(0), at_ms(3000));
  reads.note_wait(at_ms(3000), at_ms(4000));
  CHECK(reads.are_late(at_ms(7999)));
  CHECK_FALSE(reads.are_late(at_ms(8000)));
}

TEST(LateReads, a_success_ends_that_at_once) {
  reads.note_wait(at_ms(0), at_ms(2000));
  reads.note_success();
  CHECK_FALSE(reads.are_late(at_ms(2001)));
}
