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
    if (auto change = demote_second()) return change;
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

 private:
  using Cost = std::tuple<bool, size_t, uint64_t>;

  [[nodiscard]] bool is_steady(const MemberHealth& each) const { return each.steady_ms >= targets_.grace_ms; }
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
      return has_role(each, MemberRole::kVoter) && !is_silent(each) && each.member.id != one.member.id &&
             each.failure_domain == one.failure_domain;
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
  [[nodiscard]] std::optional<RoleChange> demote_second() const {
    if (members_.size() != 2 ||
        !has_unwanted_second_voter({members_[0].member, members_[1].member}, targets_))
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

bool has_unwanted_second_voter(const std::vector<Member>& members, const RoleTargets& targets) {
  return members.size() == 2 && targets.voters > 2 && std::ranges::all_of(members, [](const Member& member) {
           return member.role == MemberRole::kVoter && !member.pinned;
         });
}

std::optional<RoleChange> next_role_change(const std::vector<MemberHealth>& members,
                                           const RoleTargets& targets) {
  Members others = members;
  std::erase_if(others, [](const MemberHealth& each) { return is_replica(each.member, each.replica); });
  return RolePolicy(others, targets).next();
}

}  // namespace dqlite::raft
