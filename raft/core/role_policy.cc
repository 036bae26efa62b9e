#include "raft/core/role_policy.h"

#include <algorithm>
#include <functional>
#include <tuple>

namespace dqlite::raft {

namespace {

using Members = std::vector<MemberHealth>;
using Which = std::function<bool(const MemberHealth&)>;

bool has_role(const MemberHealth& each, MemberRole role) {
  return each.member.role == role;
}

bool may_lose_vote(const MemberHealth& each) {
  return has_role(each, MemberRole::kVoter) && !each.is_leader && !each.member.pinned;
}

bool may_gain_vote(const MemberHealth& each) {
  return has_role(each, MemberRole::kStandby) && each.answers && each.is_caught_up && !each.member.pinned;
}

class RolePolicy {
 public:
  RolePolicy(const Members& members, const RoleTargets& targets) : members_(members), targets_(targets) {}

  std::optional<RoleChange> next() const {
    if (!stays_majority(0, 0)) return std::nullopt;
    if (auto change = make_replica()) return change;
    if (auto change = finish_vote_move()) return change;
    if (const std::vector<VoteMove> pending = moves(); !pending.empty()) return next_move(pending);
    if (living_voters() < targets_.voters) {
      if (auto change = more_voters()) return change;
      return voters() > targets_.voters ? demote_silent() : std::nullopt;
    }
    if (auto change = demote_silent()) return change;
    if (living_voters() > targets_.voters) {
      if (const MemberHealth* worst = worst_of(may_lose_vote);
          worst != nullptr && stays_majority(-1, worst->answers))
        return RoleChange{worst->member.id, MemberRole::kStandby};
    }
    if (auto change = promote_better()) return change;
    return level_standbys();
  }

  [[nodiscard]] std::vector<VoteMove> moves() const {
    std::vector<const MemberHealth*> yielding = yielding_voters();
    std::vector<VoteMove> surplus;
    while (!yielding.empty() && voters() - surplus.size() > targets_.voters) {
      // The leader comes last, because it must first transfer leadership.
      const auto voter = yielding.begin() + (yielding.size() > 1 && yielding.front()->is_leader ? 1 : 0);
      surplus.push_back({(*voter)->member.id, 0});
      yielding.erase(voter);
    }

    std::vector<VoteMove> replaced = match_successors(yielding);
    const size_t staying = count(
        [](const MemberHealth& each) { return has_role(each, MemberRole::kVoter) && each.is_staying(); });
    if (2 * (staying + replaced.size()) <= voters() - surplus.size()) return surplus;

    replaced.insert(replaced.begin(), surplus.begin(), surplus.end());
    return replaced;
  }

 private:
  using Cost = std::tuple<bool, size_t, uint64_t>;

  [[nodiscard]] bool is_steady(const MemberHealth& each) const {
    return each.steady_ms >= targets_.grace_ms && !each.is_leaving;
  }
  [[nodiscard]] bool is_silent(const MemberHealth& each) const {
    return !each.is_leader && each.silent_ms >= targets_.grace_ms;
  }
  [[nodiscard]] size_t count(const Which& which) const {
    return static_cast<size_t>(std::count_if(members_.begin(), members_.end(), which));
  }
  [[nodiscard]] size_t voters() const {
    return count([](const MemberHealth& each) { return has_role(each, MemberRole::kVoter); });
  }
  [[nodiscard]] size_t living_voters() const {
    return count(
        [this](const MemberHealth& each) { return has_role(each, MemberRole::kVoter) && !is_silent(each); });
  }
  // True if a majority of the voters answers after a change: `added` voters more (negative: fewer), of which
  // `answering` answer.
  [[nodiscard]] bool stays_majority(int added, int answering) const {
    const auto living = static_cast<int>(count(
        [](const MemberHealth& e) { return has_role(e, MemberRole::kVoter) && (e.answers || e.is_leader); }));
    const int sign = added < 0 ? -1 : 1;
    return 2 * (living + sign * answering) > static_cast<int>(voters()) + added;
  }
  [[nodiscard]] size_t other_voters_in_domain_of(const MemberHealth& one) const {
    if (one.failure_domain.empty()) return 0;
    return count([&](const MemberHealth& each) {
      return has_role(each, MemberRole::kVoter) && !is_silent(each) && !each.is_leaving &&
             each.member.id != one.member.id && each.failure_domain == one.failure_domain;
    });
  }
  // Lower is better.
  [[nodiscard]] Cost cost(const MemberHealth& each) const {
    return {each.replica.is_standby, other_voters_in_domain_of(each), each.weight};
  }
  [[nodiscard]] std::tuple<Cost, NodeId> rank(const MemberHealth& each) const {
    return {cost(each), each.member.id};
  }
  [[nodiscard]] const MemberHealth* best_of(const Which& which) const {
    const MemberHealth* best = nullptr;
    for (const MemberHealth& each : members_) {
      if (which(each) && (best == nullptr || rank(each) < rank(*best))) best = &each;
    }
    return best;
  }
  [[nodiscard]] const MemberHealth* worst_of(const Which& which) const {
    const MemberHealth* worst = nullptr;
    for (const MemberHealth& each : members_) {
      if (!which(each)) continue;
      const bool is_worse = worst == nullptr || (is_steady(*worst) && !is_steady(each)) ||
                            (is_steady(*worst) == is_steady(each) && rank(*worst) < rank(each));
      if (is_worse) worst = &each;
    }
    return worst;
  }

  // Returns first the voters that accept the most successors.
  [[nodiscard]] std::vector<const MemberHealth*> yielding_voters() const {
    std::vector<const MemberHealth*> yielding;
    for (const MemberHealth& each : members_) {
      if (each.is_leaving && has_role(each, MemberRole::kVoter) && !each.member.pinned && voters() > 1)
        yielding.push_back(&each);
    }

    std::ranges::sort(yielding, std::greater(), [](const MemberHealth* each) {
      return std::tuple(max_successor_weight(each->weight, each->replica), each->is_leader, each->member.id);
    });
    return yielding;
  }
  // The voter that accepts the fewest successors chooses first.
  [[nodiscard]] std::vector<VoteMove> match_successors(
      const std::vector<const MemberHealth*>& yielding) const {
    std::vector<VoteMove> matched;
    for (size_t left = yielding.size(); left > 0; left--) {
      const MemberHealth& voter = *yielding[left - 1];
      const Which is_free = [&](const MemberHealth& each) {
        return has_role(each, MemberRole::kStandby) && each.is_staying() && !each.member.pinned &&
               each.weight <= max_successor_weight(voter.weight, voter.replica) &&
               !std::ranges::contains(matched, each.member.id, &VoteMove::to);
      };

      const MemberHealth* best =
          best_of([&](const MemberHealth& each) { return is_free(each) && may_gain_vote(each); });
      if (best == nullptr) best = best_of(is_free);
      if (best != nullptr) matched.insert(matched.begin(), {voter.member.id, best->member.id});
    }
    return matched;
  }
  [[nodiscard]] std::optional<RoleChange> next_move(const std::vector<VoteMove>& pending) const {
    const auto named = [this](NodeId id) -> const MemberHealth& {
      return *std::ranges::find(members_, id, [](const MemberHealth& each) { return each.member.id; });
    };

    // A member that has not answered this leader may have left under the previous one.
    const size_t answering = count([&](const MemberHealth& each) {
      const bool will_vote =
          has_role(each, MemberRole::kVoter) || std::ranges::contains(pending, each.member.id, &VoteMove::to);
      return will_vote && each.is_staying() && each.answers;
    });
    const bool may_promote = 2 * answering > std::min(voters(), targets_.voters);

    for (const VoteMove& move : pending) {
      if (named(move.from).is_leader) continue;
      if (move.to == 0 && stays_majority(-1, named(move.from).answers))
        return RoleChange{move.from, MemberRole::kStandby};
      if (move.to != 0 && may_promote && may_gain_vote(named(move.to)))
        return RoleChange{move.to, MemberRole::kVoter};
    }
    return std::nullopt;
  }

  [[nodiscard]] std::optional<RoleChange> make_replica() const {
    for (const MemberHealth& each : members_) {
      if (is_becoming_replica(each.member, each.replica) && !has_role(each, MemberRole::kVoter))
        return RoleChange{each.member.id, MemberRole::kStandby};
    }
    return std::nullopt;
  }
  [[nodiscard]] std::optional<RoleChange> promote_better() const {
    const Which unsteady_voter = [this](const MemberHealth& each) {
      return has_role(each, MemberRole::kVoter) && !each.is_leader && !is_steady(each);
    };
    if (count(unsteady_voter) != 0) return std::nullopt;
    const MemberHealth* best = best_of([this](const MemberHealth& each) {
      return may_gain_vote(each) && is_steady(each) && !each.has_trouble && displaces_worse_voter(each);
    });
    if (best == nullptr) return std::nullopt;
    return RoleChange{best->member.id, MemberRole::kVoter};
  }
  [[nodiscard]] bool displaces_worse_voter(const MemberHealth& standby) const {
    Members promoted = members_;
    for (MemberHealth& each : promoted) {
      if (each.member.id == standby.member.id) each.member.role = MemberRole::kVoter;
    }
    const RolePolicy then(promoted, targets_);
    const MemberHealth* worst = then.worst_of(may_lose_vote);
    return worst != nullptr && then.cost(standby) < then.cost(*worst);
  }
  [[nodiscard]] std::optional<RoleChange> finish_vote_move() const {
    if (members_.size() != 2 || !has_unfinished_vote_move({members_[0].member, members_[1].member}, targets_))
      return std::nullopt;
    return RoleChange{members_[members_[0].is_leader ? 1 : 0].member.id, MemberRole::kStandby};
  }
  [[nodiscard]] std::optional<RoleChange> more_voters() const {
    const size_t together = voters() == 1 && targets_.voters > 2 ? 2 : 1;
    if (count(may_gain_vote) >= together) {
      if (!stays_majority(1, 1)) return std::nullopt;
      return RoleChange{best_of(may_gain_vote)->member.id, MemberRole::kVoter};
    }
    const Which coming = [](const MemberHealth& each) {
      return has_role(each, MemberRole::kStandby) && each.answers && !each.member.pinned;
    };
    if (count(coming) >= together) return std::nullopt;
    return wake_spare();
  }
  [[nodiscard]] std::optional<RoleChange> wake_spare() const {
    const Which spare = [](const MemberHealth& each) {
      return has_role(each, MemberRole::kSpare) && !each.member.pinned;
    };
    if (const MemberHealth* best = best_of(spare)) return RoleChange{best->member.id, MemberRole::kStandby};
    return std::nullopt;
  }
  [[nodiscard]] std::optional<RoleChange> demote_silent() const {
    for (const MemberHealth& each : members_) {
      if (!has_role(each, MemberRole::kVoter) || !is_silent(each)) continue;
      if (stays_majority(-1, 0)) return RoleChange{each.member.id, MemberRole::kStandby};
    }
    return std::nullopt;
  }
  [[nodiscard]] std::optional<RoleChange> level_standbys() const {
    const size_t standbys =
        count([](const MemberHealth& each) { return has_role(each, MemberRole::kStandby); });
    if (standbys < targets_.standbys) return wake_spare();
    if (standbys == targets_.standbys) return std::nullopt;
    const Which surplus = [](const MemberHealth& each) {
      return has_role(each, MemberRole::kStandby) && !each.member.pinned &&
             (each.is_caught_up || !each.answers);  // a joining standby gets the data first
    };
    if (const MemberHealth* worst = worst_of(surplus))
      return RoleChange{worst->member.id, MemberRole::kSpare};
    return std::nullopt;
  }

  const Members& members_;
  const RoleTargets& targets_;
};

}  // namespace

uint64_t max_successor_weight(uint64_t weight, const ReplicaSettings& settings) {
  return settings.remove_after_ms == 0 && !settings.is_standby ? weight : UINT64_MAX;
}

std::vector<VoteMove> vote_moves(const std::vector<MemberHealth>& members, const RoleTargets& targets) {
  return RolePolicy(members, targets).moves();
}

bool lacks_third_member(const std::vector<Member>& members, const RoleTargets& targets) {
  return members.size() == 2 && targets.voters > 2;
}

bool has_unfinished_vote_move(const std::vector<Member>& members, const RoleTargets& targets) {
  return lacks_third_member(members, targets) && std::ranges::all_of(members, [](const Member& member) {
           return member.role == MemberRole::kVoter && member.promote && !member.pinned;
         });
}

std::optional<RoleChange> next_role_change(const std::vector<MemberHealth>& members,
                                           const RoleTargets& targets) {
  Members others = members;
  std::erase_if(others, [](const MemberHealth& each) { return is_replica(each.member, each.replica); });
  return RolePolicy(others, targets).next();
}

}  // namespace dqlite::raft
