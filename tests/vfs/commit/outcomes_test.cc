#include "vfs/commit/outcomes.h"

#include <CppUTest/TestHarness.h>

#include "codec/command.h"

using namespace dqlite;
using namespace dqlite::vfs;

TEST_GROUP(Outcomes) {
  Outcomes outcomes;
  uint64_t index = 10;

  void apply(uint64_t term, uint64_t name = 0) {
    outcomes.applying(++index, term);
    if (name != 0) outcomes.announced(codec::transaction_name_of(name), index, term);
    outcomes.applied(index);
  }
  void commit(uint64_t name) {
    apply(1, name);
    apply(1);
  }
  void apply_fence(uint64_t name) {
    outcomes.applying(++index, 1);
    outcomes.fenced(name, index);
  }
  void apply_abort_record(uint64_t name) {
    outcomes.applying(++index, 1);
    outcomes.closed(name, index);
  }
  Code answer(uint64_t name, uint64_t after) {
    return outcomes.find(codec::transaction_name_of(name), after).status().code();
  }
};

TEST(Outcomes, G12_a_name_is_found_with_the_index_of_the_entry_behind_it) {
  commit(7);
  commit(8);
  CHECK_EQUAL(12, *outcomes.find(codec::transaction_name_of(7), 10));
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
  CHECK_EQUAL(13, *outcomes.find(codec::transaction_name_of(8), 10));
}

TEST(Outcomes, G13_a_name_that_was_forgotten_is_unknown) {
  for (uint64_t name = 1; name <= Outcomes::kRemembered + 1; name++) commit(name);
  CHECK_TRUE(answer(1, 10) == Code::kUnknown);
  CHECK_EQUAL(14, *outcomes.find(codec::transaction_name_of(2), 10));
}

TEST(Outcomes, a_name_is_admitted_until_it_is_fenced_or_may_be) {
  const TransactionName named{codec::transaction_name_of(7), 10};
  apply(1);
  apply_fence(codec::transaction_name_of(8));
  CHECK_TRUE(outcomes.admit(named).is_ok());
  CHECK_TRUE(outcomes.admit({named.name, 9}).code() == Code::kNotCommitted);
  apply_fence(named.name);
  CHECK_TRUE(outcomes.admit(named).code() == Code::kNotCommitted);
}

TEST(Outcomes, a_transaction_behind_its_fence_is_committed_whatever_follows) {
  const uint64_t name = codec::transaction_name_of(7);
  apply_fence(name);
  apply(1);
  CHECK_TRUE(outcomes.look_up(name, 10).outcome == Outcomes::Outcome::kFenced);
  commit(7);
  apply_abort_record(name);
  CHECK_TRUE(outcomes.look_up(name, 10).outcome == Outcomes::Outcome::kCommitted);
  CHECK_TRUE(outcomes.look_up(name, 14).outcome == Outcomes::Outcome::kClosed);
}
