// Which node may replace a member at its address.
#include "raft/membership/member_replacement.h"

#include "tests/raft/core/cluster.h"
#include "tests/raft/node/test_node.h"

using namespace dqlite;
using namespace dqlite::raft;

namespace {

constexpr uint64_t kGraceMs = 10000;

class NoBoots final : public BootMemory {
 public:
  [[nodiscard]] uint64_t peer_boot_counter(uint64_t) const override { return 0; }
  Status remember_peer(uint64_t, uint64_t) override { return Status::ok(); }
};

}  // namespace

// Member 1 leads. At the address of member 3, the new node 77 asks to join.
TEST_GROUP(MemberReplacement) {
  Cluster cluster{3};
  NoBoots no_boots;
  JobQueue reader{std::make_unique<ThreadExecutor>()};
  HandshakePolicy handshake{no_boots, reader};
  uint64_t silent_ms = kGraceMs;
  Status may_go_without;
  uint64_t at_address = 77;
  NodeId member_there = 0;
  int probes = 0;
  std::unique_ptr<MemberReplacement> replacement;
  net::JoinRequest request{77, "host3:1", "host1:1,host3:1"};

  void setup() override {
    cluster.elect(1);
    cluster.settle();
    request.address = cluster.core(1).configuration().find(3)->address;
    MemberReplacement::Services services;
    services.identify = [this](const base::Address&, const net::Probes::Done& done) {
      probes++;
      net::ProbeAnswer answer;
      answer.hello.instance = at_address;
      answer.hello.node_id = member_there;
      done(answer);
    };
    services.silent_ms = [this](NodeId) { return silent_ms; };
    services.may_go_without = [this](NodeId) { return may_go_without; };
    services.grace_ms = kGraceMs;
    services.tick_ms = 1000;
    replacement = std::make_unique<MemberReplacement>(cluster.core(1), handshake, std::move(services));
    pass(20);
  }
  void pass(int seconds) {
    for (int i = 0; i < seconds; i++) replacement->tick();
  }
  // Asks three times, as a joining node repeats its request. Returns why it may not join, or "free".
  std::string asked() {
    Status why;
    for (int i = 0; i < 3; i++) {
      const Member* before = replacement->predecessor(request);
      if (before == nullptr) return "free";
      why = replacement->make_room(*before, request);
      cluster.settle();
    }
    return why.message();
  }
};

TEST(MemberReplacement, a_member_that_is_gone_is_removed_for_the_node_at_its_address) {
  STRCMP_EQUAL("free", asked().c_str());
  CHECK(cluster.core(1).configuration().find(3) == nullptr);
  LONGS_EQUAL(2, cluster.core(1).configuration().members.size());
}

TEST(MemberReplacement, one_that_was_heard_within_the_grace_period_stays) {
  silent_ms = kGraceMs - 1000;
  STRCMP_CONTAINS("was last heard from 9 s ago", asked().c_str());
  LONGS_EQUAL(0, probes);
}

TEST(MemberReplacement, one_that_only_other_members_hear_stays) {
  replacement->note_alive({{{cluster.core(1).configuration().find(3)->instance, 1, 1, true}}});
  STRCMP_CONTAINS("was last heard from 0 s ago", asked().c_str());
  pass(10);
  STRCMP_EQUAL("free", asked().c_str());
}

TEST(MemberReplacement, of_two_nodes_that_claim_an_address_only_the_one_that_is_reached_there_gets_it) {
  at_address = 78;
  STRCMP_CONTAINS("cannot reach this node at that address", asked().c_str());
  at_address = 77;
  member_there = 3;  // the old member answers again
  pass(4);
  STRCMP_CONTAINS("cannot reach this node at that address", asked().c_str());
  LONGS_EQUAL(3, cluster.core(1).configuration().members.size());
}

TEST(MemberReplacement, a_voter_stays_if_the_others_have_no_living_majority) {
  may_go_without = {Code::kNoQuorum, "no majority"};
  STRCMP_EQUAL("no majority", asked().c_str());
  LONGS_EQUAL(3, cluster.core(1).configuration().members.size());
}

TEST(MemberReplacement, a_node_that_names_one_member_is_refused_as_ever) {
  request.target = "host1:1";
  POINTERS_EQUAL(nullptr, replacement->predecessor(request));
}
