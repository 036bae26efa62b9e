// The policy that decides which members vote. With it a leader keeps the wanted number of voters and standbys
// alive.
//
// A pure function of what the leader knows. It names one change at most, and is asked again when that is
// committed. A member is *silent* if it has not answered for the grace period, and *ready* if it answers and
// has the log. It is *steady* if it has answered without a pause for the grace period. Replicas count for no
// rule, and a member with role=standby becomes one as soon as it has no vote. The rules, in their order:
//   1. no majority of the voters answers: no change
//   2. a transfer of the only vote has left two members with a vote, and more voters are wanted: the follower becomes
//      a standby, unless either role was given by hand. Any other two voters stay, so that commits stay on two disks
//   3. fewer voters than wanted, silent ones not counted: the best ready standby becomes a voter. If no
//      standby answers, the best spare becomes a standby first. If three are wanted, a second voter comes
//      only when a third is ready, too, because a working server must not come to depend on a newcomer [C1]
//   4. more voters than wanted, silent ones counted: a silent one becomes a standby
//   5. more voters than wanted: the worst one becomes a standby, but never the leader
//   6. all voters are steady, and rule 5 would demote a strictly worse one if a steady, ready standby voted: that
//      standby becomes a voter
//   7. too many standbys: the worst one becomes a spare; too few: the best spare becomes a standby
//
// While votes are to move away from leaving members, `vote_moves` replaces rules 3 to 7.
//
// Best: without role=standby, then from the failure domain with the fewest other voters, then of the lowest weight,
// then of the lowest id, which does not count for rule 6. Worst: a member that is not steady, then the opposite of
// best. A role that was given by hand (Member::pinned) stays, except by rule 4.
//
// Rules 6 and 5 together lower the triple (voters with role=standby, pairs of voters in one failure domain, sum of the
// voters' weights), so they cannot oscillate. Every rule has its rows in tests/raft/core/role_policy_test.cc.
#pragma once

#include <limits>
#include <optional>
#include <string>
#include <vector>

#include "raft/core/types.h"

namespace dqlite::raft {

struct RoleTargets {
  size_t voters = 3;
  size_t standbys = std::numeric_limits<size_t>::max();
  uint64_t grace_ms = 10000;
};

struct MemberHealth {
  Member member;
  bool is_leader = false;
  bool is_caught_up = false;
  uint64_t silent_ms = 0;  // since its last answer
  uint64_t steady_ms = 0;  // how long it has answered without a pause
  bool answers = false;    // it has answered within an election time-out
  std::string failure_domain{};
  uint64_t weight = 0;
  ReplicaSettings replica{};
  bool has_trouble = false;  // it has reported lately that it could not lead
  bool is_leaving = false;
  bool may_be_running =
      true;  // false if its connection is closed, or it has not answered for several election timeouts

  [[nodiscard]] bool is_staying() const { return may_be_running && !is_leaving; }
};

struct RoleChange {
  NodeId id = 0;
  MemberRole role = MemberRole::kVoter;
  bool operator==(const RoleChange&) const = default;
};

struct VoteMove {
  NodeId from = 0;
  NodeId to = 0;  // 0 if there are more voters than wanted already
  bool operator==(const VoteMove&) const = default;
};

// Returns the highest weight of a standby that may take the vote of a leaving member. A member without remove_after is
// expected back, and must then find the votes where its operator wants them.
uint64_t max_successor_weight(uint64_t weight, const ReplicaSettings& settings);

// Returns the votes that should move from leaving members to standbys that stay, in that order. The only vote and a vote that was
// given by hand do not move. No standby is promoted unless the members that stay will then have a majority.
std::vector<VoteMove> vote_moves(const std::vector<MemberHealth>& members, const RoleTargets& targets);

// True if these members, which do not include the replicas, get no second voter because they have no third.
bool lacks_third_member(const std::vector<Member>& members, const RoleTargets& targets);
// True if rule 2 takes a vote from one of these members.
bool has_unfinished_vote_move(const std::vector<Member>& members, const RoleTargets& targets);

std::optional<RoleChange> next_role_change(const std::vector<MemberHealth>& members,
                                           const RoleTargets& targets);

}  // namespace dqlite::raft
