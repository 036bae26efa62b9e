// A new node at the address of a lost member learns whose address that is, before it founds a cluster of its
// own [B7].
#include "codec/base/clock.h"
#include "raft/bootstrap/peer_discovery.h"
#include "tests/raft/node/test_node.h"

using namespace dqlite;
using namespace dqlite::raft;

TEST_GROUP(AddressClaims) {
  AddressClaims claims;

  void hear(uint64_t cluster, NodeId expected, const std::string& from, uint64_t now_ms) {
    net::Hello hello;
    hello.cluster_id = {0, cluster};
    hello.expected_id = expected;
    hello.address = from;
    claims.heard(hello, now_ms);
  }
};

TEST(AddressClaims, whoever_expects_a_member_is_named_once_and_in_order) {
  CHECK_FALSE(claims.is_claimed(0));
  hear(5, 1, "db3:9001", 100);
  hear(5, 1, "db2:9001", 150);
  hear(5, 1, "db3:9001", 200);
  CHECK(claims.is_claimed(200));
  const std::string refusal = claims.refusal("db1:9001", false);
  STRCMP_CONTAINS("has a member at db1:9001, and tries to reach it from db2:9001 and db3:9001",
                  refusal.c_str());
  STRCMP_CONTAINS("join=db1:9001,db2:9001,db3:9001;", refusal.c_str());
}

TEST(AddressClaims, a_claim_that_is_not_repeated_ends) {
  hear(5, 1, "db2:9001", 100);
  CHECK(claims.is_claimed(100 + AddressClaims::kLastsMs - 1));
  CHECK_FALSE(claims.is_claimed(100 + AddressClaims::kLastsMs));
  hear(5, 1, "db3:9001", 9000);
  CHECK(claims.refusal("db1:9001", false).find("db2:9001") == std::string::npos);
}

TEST(AddressClaims, of_two_clusters_the_newest_is_named) {
  hear(5, 1, "db2:9001", 100);
  hear(6, 1, "old7:9001", 200);
  STRCMP_CONTAINS("reach it from old7:9001, but", claims.refusal("db1:9001", false).c_str());
}

TEST(AddressClaims, who_expects_nobody_here_claims_nothing) {
  hear(0, 1, "db2:9001", 0);  // a node that joins
  hear(5, 0, "db2:9001", 0);  // a member that asks at all addresses
  hear(5, 1, "db2", 0);       // an address without a port
  CHECK_FALSE(claims.is_claimed(0));
}

TEST(AddressClaims, outsiders_cannot_make_the_message_long) {
  for (int i = 0; i < 1000; i++) hear(5, 1, "db" + std::to_string(i) + ":9001", 0);
  CHECK(claims.refusal("db1:9001", false).size() < 2000);
}

TEST_GROUP(NodeClaims) {
  TestNode a, b, c;
  TestNode fresh;  // starts at the address of `a`

  // Kills `a`, which founded the cluster and leads it, and starts a new node at its address.
  void lose_founder() {
    found_three(a, b, c);
    fresh.options.listen = a.address();
    a.kill();
    fresh.start();
  }
  bool is_claimed() {
    return eventually([&] { return !fresh.node->check_unclaimed(false); });
  }
  static void remove(const TestNode& asked, const std::string& address) {
    WORKS(asked.node->change_members({MemberAction::kRemove, 0, address, MemberRole::kVoter}, timeout())
              .status());
  }
};

TEST(NodeClaims, a_new_node_at_the_address_of_a_member_is_told_to_join) {
  lose_founder();
  CHECK(is_claimed());
  const std::string line = "open the database with join=" + fresh.address() + ",127.0.0.1:";
  FAILS_WITH(Code::kNotLeader, line.c_str(), fresh.node->check_unclaimed(false));
  FAILS_WITH(Code::kNotLeader, "move the database file away", fresh.node->check_unclaimed(true));
  STRCMP_CONTAINS("but this node is new", fresh.node->status().warning.c_str());
}

TEST(NodeClaims, once_the_member_is_removed_the_address_is_free) {
  lose_founder();
  CHECK(is_claimed());
  remove(b, fresh.address());
  CHECK(eventually([&] { return fresh.node->check_unclaimed(false).is_ok(); }));
  fresh.found();
}

TEST(NodeClaims, a_cluster_that_was_founded_all_the_same_has_a_warning_until_the_member_is_removed) {
  lose_founder();
  fresh.found();
  const auto has_warning = [&] {
    return fresh.node->status().warning.find("but this node belongs to another cluster") != std::string::npos;
  };
  CHECK(eventually(has_warning));
  remove(b, fresh.address());
  CHECK(eventually([&] { return !has_warning(); }));
}

TEST(NodeClaims, a_member_that_comes_back_waits_for_nothing_and_is_told_nothing) {
  found_three(a, b, c);
  a.kill();
  write_somewhere({&b, &c}, "while it was away");
  a.start();
  WORKS(a.node->check_unclaimed(false));
  CHECK(a.state_machine->wait_event("applied while it was away"));
  STRCMP_EQUAL("", a.node->status().warning.c_str());
}

TEST(NodeClaims, a_new_node_that_nobody_knows_listens_for_a_moment_once) {
  const Deadline begin = Clock::now();
  fresh.start();
  WORKS(fresh.node->check_unclaimed(false));
  CHECK(Clock::now() - begin >= std::chrono::milliseconds(250));
  WORKS(fresh.node->check_unclaimed(false));
}

TEST(NodeClaims, without_network_there_is_nothing_to_wait_for) {
  fresh.options.listen = "";
  fresh.options.tick_ms = 1 << 20;  // the clock never ticks
  fresh.start();
  WORKS(fresh.node->check_unclaimed(false));
}
