#include "vfs/commit/outcomes.h"

#include <CppUTest/TestHarness.h>

using namespace dqlite;
using namespace dqlite::vfs;

TEST_GROUP(Outcomes) {
  Outcomes outcomes;
  uint64_t index = 10;

  void apply(uint64_t term, uint64_t name = 0) {
    outcomes.applying(++index, term);
    if (name != 0) outcomes.announced(name, index, term);
    outcomes.applied(index);
  }
  void commit(uint64_t name) {
    apply(1, name);
    apply(1);
  }
  Code answer(uint64_t name, uint64_t after) {
    return outcomes.find(name, after).status().code();
  }
};

TEST(Outcomes, G12_a_name_is_found_with_the_index_of_the_entry_behind_it) {
  commit(7);
  commit(8);
  CHECK_EQUAL(12, *outcomes.find(7, 10));
  CHECK_TRUE(answer(9, 10) == Code::kNotFound);
}

TEST(Outcomes, G12_a_name_does_not_count_for_an_entry_of_another_term) {
  apply(1, 7);
  apply(2);
  CHECK_TRUE(answer(7, 10) == Code::kNotFound);
}

TEST(Outcomes, G13_nothing_is_certain_about_entries_that_were_not_applied_here) {
  CHECK_TRUE(answer(7, 10) == Code::kUnknown);
  apply(1);
  CHECK_TRUE(answer(7, 9) == Code::kUnknown);
  CHECK_TRUE(answer(7, 10) == Code::kNotFound);
  commit(8);
  outcomes.skipped_to(20);
  CHECK_TRUE(answer(7, 19) == Code::kUnknown);
  CHECK_TRUE(answer(7, 20) == Code::kNotFound);
  CHECK_EQUAL(13, *outcomes.find(8, 10));
}

TEST(Outcomes, G13_a_name_that_was_forgotten_is_unknown) {
  for (uint64_t name = 1; name <= Outcomes::kRemembered + 1; name++) commit(name);
  CHECK_TRUE(answer(1, 10) == Code::kUnknown);
  CHECK_EQUAL(14, *outcomes.find(2, 10));
}
