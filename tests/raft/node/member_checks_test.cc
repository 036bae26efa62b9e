// The checks of a whole member: a failed one stops it, and no peer can make one fail.
#include <algorithm>
#include <utility>

#include "codec/checksum.h"
#include "raft/core/random.h"
#include "tests/raft/node/member_fixture.h"

namespace dqlite::raft {

namespace {

// Sends member 1 messages that no correct peer would send. Most numbers are near the member's own, or it would ignore them.
class FaultyPeers {
 public:
  FaultyPeers(MemberFixture& node, uint64_t seed) : node_(node), random_(seed) {}

  void send() {
    const NodeId from = core().leader() > 1 && !one_in(40) ? core().leader() : 2 + random_.below(3);
    const Term term = one_in(12) ? near(core().term()) : core().term();
    node_.member->step(
        {from, 1, term, core().role() == Role::kLeader && !one_in(40) ? answer() : request(term)});
  }

  // Lets member 1 win an election, if it campaigns.
  void vote() {
    const bool is_pre_vote = core().role() == Role::kPreCandidate;
    node_.member->step({2, 1, core().term() + (is_pre_vote ? 1 : 0), VoteResponse{is_pre_vote, true}});
  }

 private:
  [[nodiscard]] const Core& core() const { return node_.member->core(); }
  bool one_in(uint64_t count) { return random_.below(count) == 0; }
  uint64_t near(uint64_t number) {
    if (one_in(60)) return UINT64_MAX - random_.below(2);
    return number - std::min<uint64_t>(number, 2) + random_.below(5);
  }
  Index index() { return near(one_in(3) ? core().commit_index() : core().last().index); }
  EntryId id() { return one_in(6) ? EntryId{index(), near(core().last().term)} : core().last(); }

  Bytes configuration() {
    Configuration members = Cluster(3).first_configuration;
    for (Member& member : members.members) {
      if (member.id != 2 && one_in(4)) member.role = one_in(2) ? MemberRole::kStandby : MemberRole::kSpare;
    }
    return encode(members);
  }

  std::vector<Entry> entries(EntryId previous, Term term) {
    std::vector<Entry> result;
    for (uint64_t count = random_.below(4); count > 0; count--) {
      Entry entry = command_entry(++previous.index, one_in(20) ? near(term) : term);
      if (one_in(10)) {
        entry.kind = EntryKind::kConfiguration;
        entry.payload = std::make_shared<const Bytes>(configuration());
      }
      result.push_back(std::move(entry));
    }
    return result;
  }

  SnapshotChunk snapshot() {
    SnapshotChunk chunk;
    chunk.stream = random_.next();
    chunk.last = {core().last().index + random_.below(3), near(core().term())};
    chunk.configuration = configuration();
    chunk.configuration_index = index();
    chunk.data = std::make_shared<const Bytes>(encode(Checkpoint{chunk.last, {}}));
    chunk.total = chunk.data->size();
    chunk.data_checksum = codec::checksum(*chunk.data);
    chunk.total_checksum = extend_chain(0, chunk.data_checksum);
    chunk.done = true;
    return chunk;
  }

  Body request(Term term) {
    const EntryId previous = one_in(4) ? EntryId{core().commit_index(), core().commit_term()} : id();
    switch (random_.below(14)) {
      case 0:
        return VoteRequest{one_in(2), one_in(2), id()};
      case 1:
        return TimeoutNow{};
      case 2:
        return snapshot();
      case 3:
        return LeaderStored{index()};
      case 4:
        return ReturnedEntries{previous, entries(previous, term)};
      case 5:
      case 6:
        return LeaseReply{0, random_.below(8), one_in(4) ? LeaseVerdict::kRefused : LeaseVerdict::kGranted,
                          index(), index()};
      case 7:
        return answer();
      default:
        return AppendRequest{previous, one_in(3) ? index() : 0, 0, entries(previous, term)};
    }
  }

  Body answer() {
    switch (random_.below(8)) {
      case 0:
        return PromiseReport{{id(), near(core().term())}};
      case 1:
        return ReadRequest{random_.next()};
      case 2:
      case 3:
        return LeaseReport{near(0),    near(sequence_++), index(),  random_.next(),
                           !one_in(4), one_in(2),         one_in(2)};
      default:
        return AppendResponse{one_in(4), index(), id(), index(), random_.below(4), one_in(8)};
    }
  }

  MemberFixture& node_;
  Random random_;
  uint64_t sequence_ = 0;
};

}  // namespace

TEST_GROUP_BASE(MemberChecks, MemberFixture) {
  static constexpr uint64_t kUnusedToken = 1000;

  // Acts like a driver with a bug, which reports a write that the core has never asked for.
  void make_a_check_fail() {
    const_cast<Core&>(member->core()).persisted(kUnusedToken);
  }
  // Makes this member the leader of term 2, and applies its no-op.
  void lead() {
    member->step(append(2, 1, 1, {0, 0}, {}));
    settle();
    member->step({2, 1, 1, TimeoutNow{}});
    settle();
    member->step({3, 1, 2, VoteResponse{.pre_vote = false, .granted = true}});
    settle();
    member->step({3, 1, 2, AppendResponse{.match = 1}});
    settle();
    LONGS_EQUAL(1, shared.applied.load());
  }
  void propose(ProposalId id) {
    member->propose({.id = id, .payload = command("own")});
  }
  // Checks that the member fails at its next iteration, and that none of its pending work is done.
  void check_that_it_stops() {
    const Index stored = log->last_index();
    const Index applied = shared.applied.load();
    const Index released = shared.releases.released();
    network.sent.clear();

    settle();
    FAILS_WITH(Code::kPoisoned, "internal check failed: token < first_untaken_token", failure);
    failure = Status::ok();
    CHECK(Checks::take_process_failure() != nullptr);
    CHECK(network.sent.empty());
    LONGS_EQUAL(stored, log->last_index());
    LONGS_EQUAL(applied, shared.applied.load());
    LONGS_EQUAL(released, shared.releases.released());
  }
};

TEST(MemberChecks, a_leader_stores_sends_applies_and_releases_nothing_after_a_failed_check) {
  lead();
  propose(1);
  settle();
  member->step({3, 1, 2, AppendResponse{.match = 2}});
  LONGS_EQUAL(2, member->commit_index());
  propose(2);

  make_a_check_fail();
  check_that_it_stops();
}

TEST(MemberChecks, a_follower_acknowledges_nothing_after_a_failed_check) {
  member->step(append(2, 1, 5, {0, 0}, {command_entry(1, 5)}, 1));
  iterate();
  CHECK(writer_executor->run());

  make_a_check_fail();
  member->step(append(2, 1, 5, {1, 5}, {command_entry(2, 5)}, 2));
  LONGS_EQUAL(1, member->commit_index());
  check_that_it_stops();
}

// A faulty peer may stop the member, but only with an error that names the peer's fault.
TEST(MemberChecks, no_message_of_a_faulty_peer_makes_a_check_fail) {
  constexpr uint64_t kSeeds = 200;
  constexpr int kSteps = 300;
  int steps_as_leader = 0;
  int installed_snapshots = 0;

  for (uint64_t seed = 1; seed <= kSeeds; seed++) {
    MemberFixture node;
    node.raise_level = [](uint32_t) { return Status::ok(); };
    node.setup();
    FaultyPeers peers(node, seed);
    Random random(~seed);

    for (int step = 0; step < kSteps && node.failure.is_ok(); step++) {
      peers.send();
      if (random.below(3) == 0) peers.vote();
      if (random.below(4) == 0) node.member->tick();
      if (random.below(4) == 0) node.member->propose({.id = random.next() / 2, .payload = command("own")});
      if (random.below(8) == 0) node.shared.read_lease->was_read.store(true);
      if (random.below(4) != 0) node.iterate();
      for (ManualExecutor* executor : {node.writer_executor, node.applier_executor, node.reader_executor}) {
        if (random.below(3) != 0) executor->run();
      }
      while (node.failure.is_ok() && node.loop.run()) continue;
      if (node.member->core().role() == Role::kLeader) steps_as_leader++;
    }

    if (node.member->core().log_start().index != 0) installed_snapshots++;
    if (const char* check = Checks::take_process_failure())
      FAIL(("seed " + std::to_string(seed) + ": internal check failed: " + check).c_str());
  }
  CHECK(steps_as_leader > 0 && installed_snapshots > 0);
}

}  // namespace dqlite::raft
