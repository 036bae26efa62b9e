// A change of the members is repeated until it is made, and not once more.
#include "raft/membership/member_client.h"

#include "tests/raft/core/cluster.h"
#include "tests/raft/node/manual_event_loop.h"
#include "tests/raft/node/test_node.h"

using namespace dqlite;
using namespace dqlite::raft;

TEST_GROUP(MemberClient) {
  Cluster cluster{3};
  KeepingNetwork network;
  ManualEventLoop loop;
  std::vector<net::MemberRequest> asked_here;
  MemberClient client{cluster.core(1), network, loop,
                      [this](const net::MemberRequest& request) { asked_here.push_back(request); }};
  MemberCompletion completion = std::make_shared<Completion<Result<MemberAnswer>>>();

  void setup() override {
    cluster.elect(1);
    MemberChange change;
    change.action = MemberAction::kTransfer;
    client.begin(change, loop.now() + std::chrono::hours(1), completion);
    client.tick();
    LONGS_EQUAL(1, asked_here.size());
  }
  void refuse() {
    net::MemberReply reply;
    reply.request_id = asked_here.back().request_id;
    reply.status = {
        Code::kBusy,
        "leadership transfer timed out: member 2 did not become the leader within an election timeout"};
    client.handle_reply(1, reply);
  }
};

TEST(MemberClient, leadership_that_was_taken_over_late_is_not_handed_on) {
  cluster.core(1).step(
      {2, 1, cluster.core(1).term() + 1, VoteRequest{.pre_vote = false, .transfer = true, .last = {}}});
  LONGS_EQUAL(0, cluster.core(1).leader());
  refuse();
  for (int i = 0; i < 5; i++) client.tick();
  LONGS_EQUAL(0, network.asked.size());
  cluster.elect(2);
  client.tick();
  LONGS_EQUAL(0, network.asked.size());
  const auto answer = completion->wait(loop.now());
  CHECK(answer.has_value());
  LONGS_EQUAL(2, (*answer)->leader);
}

TEST(MemberClient, the_answer_names_a_leader_that_the_configuration_lacks) {
  network.set_peer(4, *base::parse_address("newcomer:4"));
  cluster.core(1).step({4, 1, cluster.core(1).term() + 1, AppendRequest{}});
  refuse();
  client.tick();
  const auto answer = completion->wait(loop.now());
  CHECK(answer.has_value());
  STRCMP_EQUAL("newcomer:4", (*answer)->leader_address.c_str());
}

TEST(MemberClient, a_leader_that_kept_its_office_is_asked_again) {
  refuse();
  client.tick();
  LONGS_EQUAL(2, asked_here.size());
}

TEST(MemberClient, a_node_that_learns_of_its_removal_before_the_reply_has_removed_itself) {
  const MemberCompletion removal = std::make_shared<Completion<Result<MemberAnswer>>>();
  client.begin({MemberAction::kRemove, 1, ""}, loop.now() + std::chrono::hours(1), removal);
  client.handle_own_removal({Code::kRefused, "this node was removed"});

  const auto answer = removal->wait(loop.now());
  CHECK(answer.has_value() && answer->is_ok());
  LONGS_EQUAL(2, (*answer)->member_count);
  CHECK(completion->wait(loop.now())->status().code() == Code::kRefused);
}
