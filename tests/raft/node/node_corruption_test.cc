// A node that has found its own copy corrupt does not lead.
#include "tests/raft/node/test_node.h"

using namespace dqlite;
using namespace dqlite::raft;

TEST_GROUP(NodeCorruption) {
  TestNode a, b, c;

  static bool warns(const TestNode& node, const std::string& of) {
    return node.node->status().warning == of;
  }
};

TEST(NodeCorruption, B9_a_corrupt_leader_hands_over_and_the_corruption_is_shown) {
  found_three(a, b, c);
  CHECK(a.leads());
  a.node->set_corruption("page 7 is rotten");
  CHECK(eventually([this] { return b.leads() || c.leads(); }));
  CHECK(warns(a, "page 7 is rotten"));
  write_somewhere({&b, &c}, "x");
  CHECK(a.state_machine->wait_commands(1));
  a.node->set_corruption("");
  CHECK(eventually([this] { return warns(a, ""); }));
}

TEST(NodeCorruption, B9_a_corrupt_follower_does_not_campaign) {
  found_three(a, b, c);
  b.node->set_corruption("rot");
  CHECK(eventually([this] { return warns(b, "rot"); }));
  a.kill();
  CHECK(eventually([this] { return b.leads() || c.leads(); }));
  CHECK(c.leads());
  c.write("x");
  CHECK(b.state_machine->wait_commands(1));
}

TEST(NodeCorruption, B9_a_corrupt_leader_hands_over_to_the_member_that_is_healthy) {
  found_three(a, b, c);
  b.node->set_corruption("rot");
  CHECK(eventually([this] { return warns(b, "rot"); }));
  a.node->set_corruption("rot");
  CHECK(eventually([this] { return c.leads(); }));
  CHECK_FALSE(b.leads());
}

TEST(NodeCorruption, B9_a_follower_refuses_leadership_as_soon_as_it_is_corrupt) {
  found_three(a, b, c);
  b.node->set_corruption("rot");
  CHECK(eventually([this] { return warns(b, "rot"); }));
  CHECK_FALSE(
      a.node->change_members({MemberAction::kTransfer, b.node->status().identity.node_id, ""}, timeout())
          .is_ok());
}

TEST(NodeCorruption, B9_a_leader_that_is_corrupt_like_all_others_hands_over_when_one_of_them_is_well) {
  for (TestNode* each : {&a, &b, &c}) each->options.tick_ms = 10;  // this takes hundreds of ticks
  found_three(a, b, c);
  for (TestNode* each : {&b, &c, &a}) each->node->set_corruption("rot");
  CHECK(eventually([this] { return warns(a, "rot") && warns(b, "rot") && warns(c, "rot"); }));
  write_somewhere({&a, &b, &c},
                  "x");  // while leadership is offered to the others, the leader takes no writes
  c.node->set_corruption("");
  CHECK(eventually([this] { return c.leads(); }));
}

TEST(NodeCorruption, B9_where_all_are_corrupt_one_leads_after_a_while) {
  for (TestNode* each : {&a, &b, &c}) each->options.tick_ms = 10;  // this takes hundreds of ticks
  found_three(a, b, c);
  for (TestNode* each : {&b, &c}) each->node->set_corruption("rot");
  CHECK(eventually([this] { return warns(b, "rot") && warns(c, "rot"); }));
  a.kill();
  CHECK(eventually([this] { return b.leads() || c.leads(); }));
}

TEST(NodeCorruption, a_node_that_is_alone_leads_on) {
  a.start();
  a.found();
  a.node->set_corruption("rot");
  CHECK(eventually([this] { return warns(a, "rot"); }));
  a.write("x");
  CHECK(a.leads());
}

TEST(NodeCorruption, a_state_that_is_wrong_for_good_ends_the_node) {
  a.start();
  a.found();
  a.node->fail({Code::kCorrupt, "it differs"});
  CHECK(eventually([this] { return a.node->node_state() == NodeState::kPoisoned; }));
  STRCMP_CONTAINS("it differs", a.node->status().fault.c_str());
}
