// Every rule of the policy that gives votes and takes them, as a table, and what it leads to over time.
#include "raft/core/role_policy.h"

#include <CppUTest/TestHarness.h>

#include "raft/core/random.h"
#include "tests/raft/core/cluster.h"

namespace dqlite::raft {

namespace {

constexpr uint64_t kGrace = 10000;
constexpr uint64_t kMinuteMs = 60000;

MemberHealth member(NodeId id, MemberRole role) {
  MemberHealth each;
  each.member.id = id;
  each.member.role = role;
  each.answers = each.is_caught_up = true;
  each.steady_ms = kMinuteMs;
  return each;
}
MemberHealth voter(NodeId id) {
  return member(id, MemberRole::kVoter);
}
MemberHealth leader(NodeId id) {
  MemberHealth each = voter(id);
  each.is_leader = true;
  return each;
}
MemberHealth standby(NodeId id) {
  return member(id, MemberRole::kStandby);
}
MemberHealth spare(NodeId id) {
  MemberHealth each = member(id, MemberRole::kSpare);
  each.answers = each.is_caught_up = false;
  return each;
}
MemberHealth silent(MemberHealth each, uint64_t for_ms = kMinuteMs) {
  each.answers = each.is_caught_up = false;
  each.silent_ms = for_ms;
  each.steady_ms = 0;
  return each;
}
MemberHealth lagging(MemberHealth each) {
  each.is_caught_up = false;
  return each;
}
MemberHealth pinned(MemberHealth each) {
  each.member.pinned = true;
  return each;
}
MemberHealth moving(MemberHealth each) {
  each.member.promote = true;
  return each;
}
MemberHealth leaving(MemberHealth each) {
  each.is_leaving = true;
  return each;
}
MemberHealth fresh(MemberHealth each) {
  each.steady_ms = 100;
  return each;
}
MemberHealth in(const char* domain, MemberHealth each) {
  each.failure_domain = domain;
  return each;
}
MemberHealth weighs(uint64_t weight, MemberHealth each) {
  each.weight = weight;
  return each;
}

MemberHealth with_role_standby(MemberHealth each) {
  each.replica.is_standby = true;
  return each;
}
MemberHealth replica(NodeId id) {
  return pinned(with_role_standby(standby(id)));
}
MemberHealth troubled(MemberHealth each) {
  each.has_trouble = true;
  return each;
}

std::vector<MemberHealth> random_members(Random& random, size_t voters) {
  std::vector<MemberHealth> members;
  for (NodeId id = 1, last = voters + random.below(6); id <= last; id++) {
    MemberHealth each = id <= voters ? voter(id) : standby(id);
    each.is_leader = id == 1;
    each.weight = random.below(4);
    each.failure_domain = std::string(random.below(4), 'd');
    each.member.pinned = random.below(8) == 0;
    each.replica.is_standby = random.below(6) == 0;
    const uint64_t health = id == 1 ? 2 : random.below(12);
    members.push_back(health == 0 ? silent(each) : health == 1 ? fresh(each) : each);
  }
  return members;
}

std::string said(const std::optional<RoleChange>& change) {
  if (!change) return "nothing";
  return std::to_string(change->id) + " " + role_name(change->role);
}

struct Row {
  const char* what;
  std::vector<MemberHealth> members;
  const char* expected;
  size_t standbys = std::numeric_limits<size_t>::max();
};

}  // namespace

TEST_GROUP(RolePolicy){};

TEST(RolePolicy, the_table) {
  const std::vector<Row> table = {
      {"one alone", {leader(1)}, "nothing"},
      {"C1: a second one alone", {leader(1), standby(2)}, "nothing"},
      {"with a third that lags", {leader(1), standby(2), lagging(standby(3))}, "nothing"},
      {"with a third that is silent", {leader(1), standby(2), silent(standby(3))}, "nothing"},
      {"with a third", {leader(1), standby(2), standby(3)}, "2 voter"},
      {"with a spare", {leader(1), standby(2), spare(3)}, "3 standby", 0},
      {"C1: two voters are left", {leader(1), voter(2)}, "nothing"},
      {"and one of them stops", {leader(1), leaving(voter(2))}, "nothing"},
      {"and one has a stale mark", {moving(leader(1)), voter(2)}, "nothing"},
      {"the only vote is moving", {moving(leader(1)), moving(voter(2))}, "2 standby"},
      {"and the second one leads", {moving(voter(1)), moving(leader(2))}, "1 standby"},
      {"and the follower votes by hand", {moving(leader(1)), moving(pinned(voter(2)))}, "nothing"},
      {"and the leader votes by hand", {moving(voter(1)), moving(pinned(leader(2)))}, "nothing"},
      {"and the follower is silent", {moving(leader(1)), moving(silent(voter(2)))}, "nothing"},
      {"and a third has joined", {moving(leader(1)), moving(voter(2)), standby(3)}, "3 voter"},
      {"three voters", {leader(1), voter(2), voter(3)}, "nothing"},
      {"three and a standby", {leader(1), voter(2), voter(3), standby(4)}, "nothing"},
      {"a place is free", {leader(1), voter(2), standby(4)}, "4 voter"},
      {"but who waits for it lags", {leader(1), voter(2), lagging(standby(4))}, "nothing"},
      {"or is silent", {leader(1), voter(2), silent(standby(4))}, "nothing"},
      {"or was put aside", {leader(1), voter(2), pinned(standby(4))}, "nothing"},
      {"a voter is silent, not for long",
       {leader(1), voter(2), silent(voter(3), kGrace - 1), standby(4)},
       "nothing"},
      {"a voter is silent", {leader(1), voter(2), silent(voter(3)), standby(4)}, "4 voter"},
      {"and has its successor", {leader(1), voter(2), silent(voter(3)), voter(4)}, "3 standby"},
      {"by hand or not", {leader(1), voter(2), pinned(silent(voter(3))), voter(4)}, "3 standby"},
      {"and there is nobody for it", {leader(1), voter(2), silent(voter(3))}, "nothing"},
      {"nobody but a spare", {leader(1), voter(2), silent(voter(3)), spare(4)}, "4 standby", 0},
      {"who catches up",
       {leader(1), voter(2), silent(voter(3)), lagging(standby(4)), spare(5)},
       "nothing",
       0},
      {"no majority answers", {leader(1), silent(voter(2)), silent(voter(3)), standby(4)}, "nothing"},
      {"a majority that is about to be lost",
       {leader(1), voter(2), silent(voter(3), 2000), silent(voter(4), 2000)},
       "nothing"},
      {"the silent one came back", {leader(1), voter(2), fresh(voter(3)), voter(4)}, "3 standby"},
      {"one too many", {leader(1), voter(2), voter(3), voter(4)}, "4 standby"},
      {"and it leads", {voter(1), voter(2), voter(3), leader(4)}, "3 standby"},
      {"and was made so by hand",
       {leader(1), pinned(voter(2)), pinned(voter(3)), pinned(voter(4))},
       "nothing"},
      {"the lightest", {leader(1), voter(2), weighs(7, standby(3)), weighs(5, standby(4))}, "4 voter"},
      {"the oldest", {leader(1), voter(2), standby(3), standby(4)}, "3 voter"},
      {"where there is none yet",
       {in("x", leader(1)), in("y", voter(2)), in("x", standby(3)), weighs(9, in("z", standby(4)))},
       "4 voter"},
      {"where there are most",
       {in("x", leader(1)), in("x", voter(2)), in("y", voter(3)), in("z", voter(4))},
       "2 standby"},
      {"standbys enough", {leader(1), voter(2), voter(3), standby(4), standby(5)}, "5 spare", 1},
      {"but it joins just now",
       {leader(1), voter(2), voter(3), standby(4), lagging(standby(5))},
       "4 spare",
       1},
      {"a standby wanted", {leader(1), voter(2), voter(3), spare(4), spare(5)}, "4 standby", 1},
      {"a spare by hand", {leader(1), voter(2), voter(3), pinned(spare(4))}, "nothing", 1},
      {"a lighter standby", {leader(1), voter(2), weighs(1, voter(3)), standby(4)}, "4 voter"},
      {"then the heavier voter", {leader(1), voter(2), weighs(1, voter(3)), voter(4)}, "3 standby"},
      {"lighter, but not steady", {leader(1), voter(2), weighs(1, voter(3)), fresh(standby(4))}, "nothing"},
      {"lighter, but in trouble",
       {leader(1), voter(2), weighs(1, voter(3)), troubled(standby(4))},
       "nothing"},
      {"lighter, but a voter is not steady",
       {leader(1), fresh(voter(2)), weighs(1, voter(3)), standby(4)},
       "nothing"},
      {"lighter than a voter by hand",
       {leader(1), voter(2), pinned(weighs(1, voter(3))), standby(4)},
       "nothing"},
      {"only older", {leader(1), standby(2), voter(3), voter(4)}, "nothing"},
      {"heavier, in a free domain",
       {in("x", leader(1)), in("x", voter(2)), in("y", voter(3)), weighs(9, in("z", standby(4)))},
       "4 voter"},
      {"lighter, in a used domain",
       {in("x", leader(1)), in("y", voter(2)), weighs(9, in("z", voter(3))), in("x", standby(4))},
       "nothing"},
      {"a replica replaces no voter", {leader(1), voter(2), silent(voter(3)), replica(4)}, "nothing"},
      {"a replica is no third member", {leader(1), standby(2), replica(3)}, "nothing"},
      {"and delays no move", {moving(leader(1)), moving(voter(2)), replica(3)}, "2 standby"},
      {"a replica is no surplus standby",
       {leader(1), voter(2), voter(3), standby(4), replica(5)},
       "nothing",
       1},
      {"a standby becomes a replica", {leader(1), voter(2), with_role_standby(standby(3))}, "3 standby"},
      {"a voter would become one", {leader(1), voter(2), with_role_standby(voter(3))}, "nothing"},
      {"and can be replaced",
       {leader(1), voter(2), with_role_standby(voter(3)), weighs(9, standby(4))},
       "4 voter"},
  };
  for (const Row& row : table) {
    RoleTargets targets;
    targets.standbys = row.standbys;
    targets.grace_ms = kGrace;
    STRCMP_EQUAL_TEXT(row.expected, said(next_role_change(row.members, targets)).c_str(), row.what);
  }
}

TEST(RolePolicy, C1_two_members_change_their_roles_only_if_one_or_two_voters_are_wanted) {
  for (size_t voters = 1; voters <= 5; voters++) {
    STRCMP_EQUAL(voters == 1 ? "2 standby" : "nothing",
                 said(next_role_change({leader(1), voter(2)}, {.voters = voters})).c_str());
    STRCMP_EQUAL(voters == 2 ? "2 voter" : "nothing",
                 said(next_role_change({leader(1), standby(2)}, {.voters = voters})).c_str());
    CHECK_EQUAL(voters == 1, !vote_moves({leader(1), leaving(voter(2))}, {.voters = voters}).empty());
  }
  CHECK_FALSE(next_role_change({moving(leader(1)), moving(voter(2))}, {.voters = 2}));
  CHECK_FALSE(next_role_change({leader(1), voter(2), voter(3), voter(4)}, {.voters = 5}));
}

TEST(RolePolicy, a_voter_that_comes_and_goes_is_replaced_once) {
  std::vector<MemberHealth> members = {leader(1), voter(2), voter(3), standby(4)};
  RoleTargets targets;
  targets.grace_ms = kGrace;
  int changes = 0;
  for (int flap = 0; flap < 20; flap++) {
    for (const bool is_there : {false, true}) {
      members[2] = is_there ? member(3, members[2].member.role) : silent(member(3, members[2].member.role));
      for (auto change = next_role_change(members, targets); change;
           change = next_role_change(members, targets)) {
        members[change->id - 1].member.role = change->role;
        changes++;
        CHECK(changes < 100);
      }
    }
  }
  CHECK_EQUAL(2, changes);
  CHECK(members[2].member.role == MemberRole::kStandby);
}

TEST(RolePolicy, any_layout_converges_and_never_has_fewer_voters) {
  for (uint64_t seed = 1; seed <= 3000; seed++) {
    Random random(seed);
    const RoleTargets targets{.voters = 1 + random.below(5), .standbys = random.below(6)};
    std::vector<MemberHealth> members = random_members(random, targets.voters);
    const std::string name = "seed " + std::to_string(seed);
    size_t voters = targets.voters;
    size_t changes = 0;
    while (const std::optional<RoleChange> change = next_role_change(members, targets)) {
      MemberHealth& changed = members[change->id - 1];
      CHECK_TEXT(!changed.replica.is_standby || change->role == MemberRole::kStandby, name.c_str());
      if (change->role == MemberRole::kVoter) voters++;
      if (changed.member.role == MemberRole::kVoter) voters--;
      changed.member.role = change->role;
      changed.member.pinned = changed.replica.is_standby;
      CHECK_TEXT(voters >= targets.voters && ++changes <= 2 * members.size(), name.c_str());
    }
  }
}

TEST(RolePolicy, a_joiner_gets_a_vote_while_there_are_fewer_voters_than_wanted) {
  Cluster cluster(2, 100);
  cluster.set_options([](CoreOptions& options) { options.max_voters = 3; });
  cluster.elect(1);
  cluster.tick_all(3);
  std::vector<NodeId> joiners;
  for (uint64_t instance : {77, 78}) {
    const Result<Index> id = cluster.core(1).add_member(instance, "new" + std::to_string(instance) + ":1");
    CHECK(id.is_ok());
    cluster.collect(cluster.member(1));
    cluster.add_blank(*id);
    cluster.tick_all(20);
    joiners.push_back(*id);
  }
  const Configuration& configuration = cluster.core(1).configuration();
  CHECK(configuration.find(joiners[0])->role == MemberRole::kVoter);
  CHECK(configuration.find(joiners[1])->role == MemberRole::kStandby);
  CHECK_EQUAL(cluster.core(1).commit_index(), cluster.core(joiners[1]).applied_index());
}

}  // namespace dqlite::raft
