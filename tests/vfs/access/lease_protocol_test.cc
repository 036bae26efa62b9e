#include "vfs/access/lease_protocol.h"

#include <CppUTest/TestHarness.h>

#include <array>

#include "codec/command.h"
#include "codec/read_lease.h"

using namespace dqlite;
using namespace dqlite::vfs;

TEST_GROUP(CommitRetry) {
  using Delivery = CommitAttempt::Delivery;
  CommitRetry retry;

  // Sends the COMMIT in `term`, when ten times as many entries were applied.
  std::optional<Code> send(uint64_t term, const CommitAttempt& attempt, bool has_time = true) {
    retry.sent({.term = term, .applied = 10 * term});
    const std::optional<Status> outcome = retry.finish(attempt, has_time);
    return outcome ? std::optional(outcome->code()) : std::nullopt;
  }
  void check_next_request(uint64_t sent_term, uint64_t sent_after) const {
    codec::sharing::Commit request;
    retry.describe(request);
    LONGS_EQUAL(sent_term, request.sent_term);
    LONGS_EQUAL(sent_after, request.sent_after);
    CHECK_TRUE(retry.give_up("").code() == (sent_term == 0 ? Code::kNotCommitted : Code::kUnknown));
  }
};

TEST(CommitRetry, a_definite_reply_ends_the_commit) {
  for (const Code code : {Code::kNotCommitted, Code::kFull})
    CHECK_TRUE(send(1, {Delivery::kReplied, {code, ""}}) == code);
  CHECK_TRUE(send(1, {Delivery::kReplied}) == Code::kOk);
}

TEST(CommitRetry, G12_retries_name_the_newest_term_and_the_oldest_index_of_unanswered_attempts) {
  CHECK_FALSE(send(2, {Delivery::kNoReply}));
  CHECK_FALSE(send(3, {Delivery::kNoReply}));
  CHECK_FALSE(send(1, {Delivery::kNoReply}));
  check_next_request(3, 20);
}

TEST(CommitRetry, giving_up_states_the_outcome_once) {
  const std::string refusal = "transaction not committed: busy";
  STRCMP_EQUAL(refusal.c_str(), retry.give_up(refusal).message().c_str());
  retry = CommitRetry(2, 20);
  STRCMP_CONTAINS("may still be committed (last attempt: busy)", retry.give_up(refusal).message().c_str());
}

TEST(CommitRetry, a_busy_reply_cancels_its_own_attempt_only) {
  CHECK_FALSE(send(1, {Delivery::kReplied, {Code::kBusy, ""}}));
  check_next_request(0, 0);
  CHECK_FALSE(send(2, {Delivery::kNoReply}));
  CHECK_FALSE(send(3, {Delivery::kReplied, {Code::kBusy, ""}}));
  check_next_request(2, 20);
}

TEST(CommitRetry, an_unknown_outcome_is_retried_once_whatever_its_text) {
  for (const char* text : {"", "a text"}) {
    const CommitAttempt unknown{Delivery::kReplied, {Code::kUnknown, text}};
    retry = CommitRetry();
    CHECK_FALSE(send(1, unknown));
    CHECK_TRUE(send(2, unknown) == Code::kUnknown);
    retry = CommitRetry();
    CHECK_TRUE(send(1, unknown, false) == Code::kUnknown);
  }
}

TEST(CommitRetry, unreadable_pages_are_no_refusal_of_an_earlier_attempt) {
  const CommitAttempt unreadable{Delivery::kUnreadable, {Code::kIo, ""}};
  CHECK_TRUE(retry.finish(unreadable, true).has_value());
  retry = CommitRetry(2, 20);
  CHECK_FALSE(retry.finish(unreadable, true));
  check_next_request(2, 20);
}

TEST_GROUP(CommitAdmission) {
  static constexpr uint64_t kName = codec::kNameBit | 7;
  Outcomes outcomes;
  codec::sharing::Commit request{.name = kName};
  std::array<LeasedDatabase, 2> databases{{{"a.db", 3, 20, true}, {"b.db", 3, 30, true}}};

  void setup() override {
    outcomes.skipped_to(10);
  }
  Result<uint64_t> admit(uint64_t write_term = 3, bool is_in_grace = false) {
    return admit_commit(request, databases, outcomes, write_term, is_in_grace);
  }
};

TEST(CommitAdmission, G14_every_base_must_be_the_tip) {
  LONGS_EQUAL(0, admit().value());
  databases[1].base_is_tip = false;
  CHECK_TRUE(admit().status().code() == Code::kNotCommitted);
  STRCMP_CONTAINS("b.db has changed", admit().status().message().c_str());
  CHECK_TRUE(admit(3, true).status().code() == Code::kBusy);
}

TEST(CommitAdmission, G46_a_deposed_or_outdated_leader_decides_nothing) {
  databases[0].base_is_tip = false;
  CHECK_TRUE(admit(0).status().code() == Code::kBusy);
  request = {.name = kName, .sent_term = 4, .sent_after = 15};
  CHECK_TRUE(admit().status().code() == Code::kBusy);
}

TEST(CommitAdmission, G12_an_earlier_attempt_is_found_in_any_term) {
  request = {.name = kName, .sent_term = 2, .sent_after = 25};
  LONGS_EQUAL(0, admit().value());
  outcomes.announced(kName, 29, 2);
  outcomes.applying(30, 2);
  LONGS_EQUAL(30, admit(0).value());
}

TEST(CommitAdmission, G13_a_forgotten_attempt_is_unknown_unless_no_database_has_changed) {
  request = {.name = kName, .sent_term = 2, .sent_after = 5};
  CHECK_TRUE(admit().status().code() == Code::kUnknown);
  for (LeasedDatabase& database : databases) database.newest_index = 5;
  LONGS_EQUAL(0, admit().value());
}

TEST(CommitAdmission, only_a_refusal_by_a_deposed_leader_is_retried) {
  const Status refused(Code::kNotCommitted, ""), unknown(Code::kUnknown, "");
  CHECK_TRUE(reply_to_commit(refused, true, false).code() == Code::kNotCommitted);
  CHECK_TRUE(reply_to_commit(refused, true, true).code() == Code::kBusy);
  CHECK_TRUE(reply_to_commit(unknown, true, true).code() == Code::kUnknown);
  CHECK_TRUE(reply_to_commit(unknown, false, true).code() == Code::kBusy);
  CHECK_TRUE(reply_to_commit(Status::ok(), false, true).is_ok());
}

TEST_GROUP(LockPromise){};

// The worst case is a request that arrives at once.
TEST(LockPromise, A7_it_ends_first_for_a_client_whose_clock_is_slower_by_a_fifth) {
  for (const int waited_ms : {0, 1, 50, 1599, 1600, 1601, 60000}) {
    const std::chrono::milliseconds waited(waited_ms);
    const LockPromise promise = promise_lock(waited);
    CHECK(promise.held_for * 5 / 4 <= waited + promise.kept_for);
    CHECK(promise.kept_for <= codec::kReadLeaseTime);
  }
}

TEST(LockPromise, a_wait_in_the_queue_leaves_the_client_as_much_time_after_the_grant) {
  for (const int waited_ms : {0, 1, 50, 1600}) {
    const std::chrono::milliseconds waited(waited_ms);
    CHECK(promise_lock(waited).held_for - waited == std::chrono::milliseconds(80));
  }
}

TEST_GROUP(OpenProposals) {
  using Action = OpenProposals::Action;
  OpenProposals open;

  void setup() override {
    for (const uint64_t id : {1U, 2U}) open.add(id, std::chrono::seconds(10), Deadline());
  }
  Action at(int second, uint64_t id, bool may_be_lost = false) {
    return open.next(id, may_be_lost, Deadline() + std::chrono::seconds(second)).action;
  }
};

TEST(OpenProposals, G47_the_log_has_half_of_the_timeout) {
  CHECK_TRUE(at(4, 1) == Action::kAwaitLog);
  CHECK_TRUE(at(5, 1) == Action::kRetry);
}

TEST(OpenProposals, lost_proposals_are_retried_at_once_and_in_order) {
  CHECK_TRUE(at(0, 2, true) == Action::kAwaitOlder);
  CHECK_TRUE(at(0, 1, true) == Action::kRetry);
  open.remove(1);
  CHECK_TRUE(at(0, 2) == Action::kRetry);
}

TEST(OpenProposals, the_wait_for_an_older_proposal_ends_with_the_timeout) {
  CHECK_TRUE(at(9, 2) == Action::kAwaitOlder);
  CHECK_TRUE(at(10, 2) == Action::kRetry);
}
