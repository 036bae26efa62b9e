#include "vfs/sharing/guest_refusals.h"

#include <CppUTest/TestHarness.h>

TEST_GROUP(GuestRefusals) {
  dqlite::vfs::GuestRefusals refusals;

  static dqlite::Deadline at_second(int second) {
    return dqlite::Deadline() + std::chrono::seconds(second);
  }
};

TEST(GuestRefusals, a_single_refusal_is_shown_and_expires) {
  refusals.note_refusal("no thread", at_second(10));
  STRCMP_EQUAL("no thread", refusals.cause(at_second(14)).c_str());
  CHECK_FALSE(refusals.are_lasting(at_second(14)));
  CHECK(refusals.cause(at_second(15)).empty());
  refusals.note_refusal("no thread", at_second(15));
  CHECK_FALSE(refusals.are_lasting(at_second(15)));
}

TEST(GuestRefusals, repeated_refusals_last_until_a_guest_is_served) {
  refusals.note_refusal("no thread", at_second(10));
  refusals.note_refusal("no memory", at_second(11));
  CHECK(refusals.are_lasting(at_second(12)));
  refusals.note_success();
  CHECK_FALSE(refusals.are_lasting(at_second(12)));
  CHECK(refusals.cause(at_second(12)).empty());
}
