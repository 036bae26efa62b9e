// The rules by which new nodes with the same list found a cluster, one by one. tests/sim/founding_test.cc
// tries them together.
#include "raft/bootstrap/founding.h"

#include <CppUTest/TestHarness.h>

using namespace dqlite;
using namespace dqlite::raft;

using net::FoundingCode;
using net::FoundingWish;
using Step = Founding::Step::Kind;

namespace {

constexpr uint64_t kAsked = 20;
constexpr const char* kList = "a:1,b:1,c:1";

uint64_t digest_without_files() {
  return DataSummary::of({})->digest();
}

Founding::Sighting new_node(uint64_t instance, const std::string& address,
                            FoundingCode code = FoundingCode::kNew) {
  Founding::Sighting seen;
  seen.kind = Founding::Sighting::Kind::kNew;
  seen.instance = instance;
  seen.address = address;
  seen.reply.code = code;
  seen.reply.list = kList;
  return seen;
}

Founding::Sighting silent() {
  Founding::Sighting seen;
  seen.failure = "connection refused";
  return seen;
}

}  // namespace

// This node is 20, at b:1. Node 30 is at a:1, and node 40 at c:1.
TEST_GROUP(Founding) {
  Founding founding{kAsked, "b:1", {}};

  void setup() override {
    founding.set_list({"a:1", "b:1", "c:1"}, 2);
  }

  Step round(Founding::Sighting a, Founding::Sighting c) {
    founding.begin_round();
    founding.heard(founding.round(), 0, std::move(a));
    founding.heard(founding.round(), 1, new_node(kAsked, "b:1"));
    founding.heard(founding.round(), 2, std::move(c));
    CHECK(founding.is_round_over());
    return founding.next().kind;
  }
  Step measure() {
    return round(new_node(30, "a:1"), new_node(40, "c:1"));
  }
  FoundingCode asked(uint64_t instance, const char* address, FoundingWish wish = FoundingWish::kPromise,
                     const char* list = kList) {
    return founding.answer({wish, instance, address, list, digest_without_files()}).reply.code;
  }
};

TEST(Founding, a_replica_is_passed_over_and_does_not_count_for_a_service) {
  Founding::Sighting replica = new_node(10, "a:1");
  replica.is_standby = true;
  founding.set_list({"a:1", "b:1", "c:1"}, 3, false);
  CHECK(round(replica, new_node(40, "c:1")) == Step::kWait);
  founding.set_list({"a:1", "b:1", "c:1"}, 2);
  CHECK(round(replica, new_node(40, "c:1")) == Step::kContinue);
}

TEST(Founding, a_replica_with_the_lowest_instance_only_gives_promises) {
  Founding replica(kAsked, "b:1", {}, true);
  replica.set_list({"a:1", "b:1"}, 2);
  replica.begin_round();
  replica.heard(replica.round(), 0, new_node(30, "a:1"));
  replica.heard(replica.round(), 1, new_node(kAsked, "b:1"));
  CHECK(replica.next().kind == Step::kWait);
  CHECK(replica.answer({FoundingWish::kPromise, 30, "a:1", "a:1,b:1", digest_without_files()}).reply.code ==
        FoundingCode::kPromised);
}

TEST(Founding, it_founds_when_all_others_have_promised_in_one_round) {
  CHECK(measure() == Step::kContinue);
  const Founding::Sighting promised = new_node(30, "a:1", FoundingCode::kPromised);
  CHECK(round(promised, new_node(40, "c:1", FoundingCode::kBound)) == Step::kWait);
  STRCMP_CONTAINS("waiting for c:1 to agree", founding.problem().c_str());
  CHECK(measure() == Step::kContinue);
  CHECK(round(promised, silent()) == Step::kWait);
  CHECK(measure() == Step::kContinue);
  CHECK(round(promised, new_node(41, "c:1", FoundingCode::kPromised)) == Step::kWait);  // another node
  CHECK(measure() == Step::kContinue);
  CHECK(round(promised, new_node(40, "c:1", FoundingCode::kPromised)) == Step::kFound);
  CHECK(asked(10, "a:1") == FoundingCode::kFounding);
}

TEST(Founding, the_lowest_of_all_founds_and_the_others_wait_for_it) {
  CHECK(round(new_node(10, "a:1"), new_node(40, "c:1")) == Step::kWait);
}

TEST(Founding, whoever_is_missing_is_named) {
  CHECK(round(new_node(30, "a:1"), silent()) == Step::kWait);
  STRCMP_CONTAINS("waiting for c:1 (connection refused)", founding.problem().c_str());
}

TEST(Founding, lists_that_differ_are_both_shown) {
  Founding::Sighting other = new_node(40, "c:1", FoundingCode::kOtherList);
  other.reply.list = "c:1,d:1";
  CHECK(round(new_node(30, "a:1"), other) == Step::kWait);
  STRCMP_CONTAINS("c:1 has join=c:1,d:1, but this node has join=a:1,b:1,c:1", founding.problem().c_str());
  CHECK(asked(30, "a:1", FoundingWish::kPromise, "a:1,b:1") == FoundingCode::kOtherList);
}

TEST(Founding, nothing_is_founded_while_a_machine_without_a_list_founds_also_by_force) {
  Founding::Sighting founds = new_node(40, "c:1", FoundingCode::kFounding);
  founds.reply.list.clear();
  for (int attempt = 0; attempt < 2; attempt++) {
    CHECK(round(new_node(30, "a:1"), founds) == Step::kWait);
    STRCMP_CONTAINS("c:1 is currently creating or joining", founding.problem().c_str());
    founding.force();
  }
}

TEST(Founding, copies_of_one_directory_found_nothing_also_by_force) {
  for (int attempt = 0; attempt < 2; attempt++) {
    CHECK(round(new_node(kAsked, "a:1"), new_node(40, "c:1")) == Step::kWait);
    STRCMP_CONTAINS("the nodes at b:1 and a:1 have the same identity", founding.problem().c_str());
    CHECK(round(new_node(40, "a:1"), new_node(40, "c:1")) == Step::kWait);
    STRCMP_CONTAINS("the nodes at a:1 and c:1 have the same identity", founding.problem().c_str());
    founding.force();
  }
  CHECK(measure() == Step::kContinue);
}

TEST(Founding, a_member_is_joined_and_two_clusters_are_not_chosen_from) {
  Founding::Sighting member;
  member.kind = Founding::Sighting::Kind::kMember;
  member.instance = 40;
  member.cluster = {1, 1};
  CHECK(round(silent(), member) == Step::kJoin);
  CHECK(asked(10, "a:1") == FoundingCode::kFounding);  // that cluster may count this node as a member already
  Founding::Sighting other = member;
  other.cluster = {2, 2};
  CHECK(round(other, member) == Step::kWait);
  STRCMP_CONTAINS("belong to different clusters", founding.problem().c_str());
}

TEST(Founding, a_promise_binds_to_one_node_also_after_a_restart) {
  CHECK(asked(30, "a:1") == FoundingCode::kPromised);
  CHECK(asked(40, "c:1") == FoundingCode::kBound);
  CHECK(asked(30, "a:1") == FoundingCode::kPromised);
  Founding next(kAsked, "b:1", founding.promise());
  next.set_list({"a:1", "b:1", "c:1"}, 2);
  CHECK(next.answer({FoundingWish::kPromise, 40, "c:1", kList}).reply.code == FoundingCode::kBound);
}

TEST(Founding, who_promises_gives_up_its_own_round) {
  CHECK(measure() == Step::kContinue);
  founding.begin_round();
  CHECK(asked(30, "a:1") == FoundingCode::kRival);  // node 30 comes later in the order
  CHECK(asked(10, "a:1") == FoundingCode::kPromised);
  founding.heard(founding.round(), 0, new_node(30, "a:1", FoundingCode::kPromised));
  founding.heard(founding.round(), 2, new_node(40, "c:1", FoundingCode::kPromised));
  CHECK(founding.next().kind == Step::kWait);
}

TEST(Founding, a_promise_ends_when_its_owner_is_seen_not_to_count_on_it) {
  founding.begin_round();  // answers to this round may be older than the promise
  CHECK(asked(30, "a:1") == FoundingCode::kPromised);
  founding.heard(founding.round(), 0, new_node(30, "a:1"));
  founding.heard(founding.round(), 1, new_node(kAsked, "b:1"));
  founding.heard(founding.round(), 2, new_node(40, "c:1"));
  CHECK(founding.next().kind == Step::kWait);
  Founding::Sighting seeking = new_node(30, "a:1");
  seeking.reply.seeks = true;
  CHECK(round(seeking, new_node(40, "c:1")) == Step::kWait);
  CHECK(measure() == Step::kContinue);
}

TEST(Founding, a_promise_ends_when_another_new_node_is_at_its_owners_address) {
  CHECK(asked(30, "a:1") == FoundingCode::kPromised);
  CHECK(round(new_node(31, "a:1"), new_node(40, "c:1")) == Step::kContinue);
}

TEST(Founding, by_force_those_that_answer_are_enough) {
  founding.force();
  CHECK(round(silent(), new_node(40, "c:1")) == Step::kContinue);
  const std::vector<Founding::Question> questions = founding.begin_round();
  LONGS_EQUAL(1, questions.size());
  CHECK(questions.front().request.wish == FoundingWish::kForce);
  founding.heard(founding.round(), 2, new_node(40, "c:1", FoundingCode::kPromised));
  CHECK(founding.next().kind == Step::kFound);
}

TEST(Founding, force_voids_no_promise_to_a_node_that_started_during_the_round_that_missed_it) {
  founding.force();
  founding.begin_round();
  founding.heard(founding.round(), 0, silent());
  CHECK(asked(30, "a:1") == FoundingCode::kPromised);
  founding.heard(founding.round(), 1, new_node(kAsked, "b:1"));
  founding.heard(founding.round(), 2, new_node(40, "c:1"));
  CHECK(founding.next().kind == Step::kWait);
  STRCMP_CONTAINS("the node at a:1 is currently creating a cluster", founding.problem().c_str());
  CHECK(asked(40, "c:1", FoundingWish::kForce) == FoundingCode::kBound);
  // The founder is lost if it does not answer in a whole round.
  CHECK(round(silent(), new_node(40, "c:1")) == Step::kContinue);
}

TEST(Founding, force_voids_no_promise_that_is_newer_than_the_last_round) {
  CHECK(round(silent(), new_node(40, "c:1")) == Step::kWait);
  CHECK(asked(30, "a:1") == FoundingCode::kPromised);
  CHECK(asked(40, "c:1", FoundingWish::kForce) == FoundingCode::kBound);
}

TEST(Founding, force_voids_a_promise_to_a_node_that_nobody_hears_of) {
  CHECK(asked(30, "a:1") == FoundingCode::kPromised);
  // This node has not asked the others yet.
  CHECK(asked(40, "c:1", FoundingWish::kForce) == FoundingCode::kBound);
  CHECK(round(silent(), new_node(40, "c:1")) == Step::kWait);
  CHECK(asked(40, "c:1", FoundingWish::kForce) == FoundingCode::kPromised);
}

TEST(Founding, a_summary_is_sent_only_to_a_node_that_lacks_it) {
  const SharedSummary summary = DataSummary::of({{"app.db"}});
  founding.set_summary(summary);
  const auto reply_to = [this](uint64_t digest) {
    const Bytes frame =
        net::encode(founding.answer({FoundingWish::kIdentify, 30, "a:1", kList, digest}).reply);
    return *net::decode<net::FoundingReply>(ByteView(frame).subspan(net::kFrameHeaderSize));
  };

  CHECK(*reply_to(DataSummary::kUnknown).summary == *summary->bytes());
  CHECK(reply_to(summary->digest()).summary == nullptr);
}
