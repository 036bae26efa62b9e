// When a new leader may write, and which of its leases confirm writes (rules 9 and 10). Member 1 leads term 2.
#include "raft/reads/read_leases.h"

#include <chrono>
#include <utility>
#include <variant>

#include "tests/raft/node/member_fixture.h"

namespace dqlite::raft {

TEST_GROUP_BASE(ReadLeases, MemberFixture) {
  uint64_t sequence = 0;

  void deliver(NodeId from, Body body, Term term = 2) {
    member->step({from, 1, term, std::move(body)});
    settle();
  }
  // Returns when the no-op is applied.
  void lead() {
    loop.fixed_boot_time = Clock::now();
    deliver(2, AppendRequest{}, 1);
    deliver(2, TimeoutNow{}, 1);
    deliver(3, VoteResponse{.pre_vote = false, .granted = true});
    deliver(3, AppendResponse{.match = 1});
    LONGS_EQUAL(1, shared.applied.load());
  }
  void report(NodeId from, bool asks = false) {
    deliver(from,
            LeaseReport{.boot = 1, .sequence = ++sequence, .applied = 1, .holds = asks, .needs_reply = true});
  }
  // Lets member 2 ask for a lease, and returns true if the grant confirms writes.
  bool grants_confirming_lease() {
    report(2, true);
    uint64_t round = 0;
    for (; !network.sent.empty(); network.sent.pop_front()) {
      const Body body = network.sent.front().body;
      const auto* reply = std::get_if<LeaseReply>(&body);
      if (reply != nullptr && reply->sequence == sequence) {
        CHECK(reply->verdict == LeaseVerdict::kGranted);
        return reply->confirms_writes;
      }

      const auto* request = std::get_if<AppendRequest>(&body);
      if (request == nullptr || request->read_round <= round) continue;
      round = request->read_round;
      deliver(3, AppendResponse{.match = 1, .last = 1, .read_round = round});
    }
    FAIL("no lease was granted");
    return false;
  }
};

TEST(ReadLeases, A7_a_new_leader_writes_when_all_members_have_voided_their_leases) {
  lead();
  report(3);
  CHECK_FALSE(state_machine.has_event("gained 2"));

  report(2);
  CHECK(state_machine.has_event("gained 2"));
}

TEST(ReadLeases, A7_a_new_leader_writes_when_the_leases_of_silent_members_have_expired) {
  constexpr std::chrono::milliseconds kMoment{1};
  lead();
  *loop.fixed_boot_time += codec::kReadLeaseTime - kMoment;
  settle();
  CHECK_FALSE(state_machine.has_event("gained 2"));

  *loop.fixed_boot_time += kMoment;
  settle();
  CHECK(state_machine.has_event("gained 2"));
}

TEST(ReadLeases, A7_a_lease_confirms_writes_only_while_every_voter_answers) {
  for (const NodeId id : {2, 3}) send_hello(id, "0.40.0");
  lead();
  network.answering = {2};
  CHECK_FALSE(grants_confirming_lease());

  network.answering = {2, 3};
  CHECK(grants_confirming_lease());
}

TEST(ReadLeases, A7_no_lease_confirms_writes_beside_a_member_of_version_0_37) {
  send_hello(2, "0.40.0");
  send_hello(3, "0.37.0");
  lead();
  network.answering = {2, 3};
  CHECK_FALSE(grants_confirming_lease());
}

}  // namespace dqlite::raft
