#include "raft/reads/lease_grantor.h"

#include <algorithm>
#include <chrono>

namespace dqlite::raft {

std::optional<LeaseVerdict> LeaseGrantor::handle(NodeId from, const LeaseReport& report, bool may_hold,
                                                 Deadline now) {
  Follower& member = members_[from];
  Reported& known = member.reported;
  if (std::pair(report.boot, report.sequence) <= std::pair(known.boot, known.sequence)) return std::nullopt;

  // A new start of the member has ended the lease of the previous one.
  if (report.boot != known.boot) known = {.boot = report.boot};
  known.sequence = report.sequence;
  known.applied = report.applied;
  if (!report.holds) known.holds_until = {};
  if (report.awaits_releases) known.subscribed_until = now + codec::kReadLeaseTime;

  if (!member.older_leases_end_at) {
    constexpr uint64_t kLeaseUs = std::chrono::microseconds(codec::kReadLeaseTime).count();
    member.older_leases_end_at =
        now + std::chrono::microseconds(kLeaseUs - std::min(report.older_silence_us, kLeaseUs));
  }

  if (!report.needs_reply) return std::nullopt;
  known.released = 0;  // the last release may have been lost
  if (!report.holds) return LeaseVerdict::kNoted;

  known.too_far_until = member.is_too_far ? now + kDistancePeriod : Deadline();
  if (member.is_too_far) return LeaseVerdict::kTooFar;

  const bool lags = from != self_ && (report.applied < lag_limit_ || now < known.refused_until);
  if (lags || !may_hold) return LeaseVerdict::kRefused;

  known.holds_until = now + codec::kReadLeaseTime;
  return LeaseVerdict::kGranted;
}

void LeaseGrantor::note_round_trip(NodeId id, Clock::duration round_trip, Deadline now) {
  members_[id].round_trips.emplace_back(now, round_trip);
}

void LeaseGrantor::tick(const Configuration& members, Index applied, Deadline now) {
  // After a pause of the leader, the members get two more ticks, because their reports are still unread.
  constexpr size_t kUnjudgedTicks = 3;
  applied_.emplace_back(now, applied);
  for (; applied_.size() > kUnjudgedTicks && applied_.front().first + kLongestLag <= now;
       applied_.pop_front())
    lag_limit_ = applied_.front().second;

  for (auto& [id, member] : members_) {
    std::erase_if(member.round_trips,
                  [now](const auto& each) { return each.first + kDistancePeriod <= now; });

    Reported& reported = member.reported;
    if (now < reported.holds_until && reported.applied < lag_limit_)
      reported.refused_until = now + kLagPenalty;
  }

  const std::optional<Clock::duration> majority = majority_distance(members);
  for (auto& [id, member] : members_) {
    const std::optional<Clock::duration> distance = distance_of(id);
    member.is_too_far = majority && distance && *distance > 2 * *majority + kDistanceMargin;
  }
}

std::optional<Clock::duration> LeaseGrantor::distance_of(NodeId id) const {
  if (id == self_) return Clock::duration::zero();

  const auto found = members_.find(id);
  if (found == members_.end() || found->second.round_trips.size() < kFewestRoundTrips) return std::nullopt;
  return std::ranges::min(found->second.round_trips, {}, [](const auto& each) { return each.second; }).second;
}

// Returns the round trip within which a majority answers.
std::optional<Clock::duration> LeaseGrantor::majority_distance(const Configuration& members) const {
  std::vector<Clock::duration> distances;
  for (const Member& member : members.members) {
    const std::optional<Clock::duration> distance = distance_of(member.id);
    if (distance && member.role == MemberRole::kVoter) distances.push_back(*distance);
  }
  if (distances.size() < members.quorum()) return std::nullopt;

  std::ranges::sort(distances);
  return distances[members.quorum() - 1];
}

void LeaseGrantor::expire(Deadline now) {
  for (auto& [id, member] : members_) {
    if (member.reported.holds_until <= now) member.reported.holds_until = {};
    if (member.reported.subscribed_until <= now) member.reported.subscribed_until = {};
  }
  has_older_leases_ = has_older_leases_ && !have_older_leases_ended(now);
}

// Only members have leases, and each voids its own before it reports. Besides, a majority has heard the older leader after each
// lease was asked for, and shares a voter with every majority of the election's configuration.
bool LeaseGrantor::have_older_leases_ended(Deadline now) const {
  bool have_all_reported = true;
  size_t silent_voters = 0;
  for (const Member& member : elected_with_.members) {
    const auto found = members_.find(member.id);
    const bool has_reported = found != members_.end() && found->second.older_leases_end_at;
    if (!has_reported && member.role != MemberRole::kSpare) have_all_reported = false;
    if (has_reported && member.role == MemberRole::kVoter && now >= found->second.older_leases_end_at)
      silent_voters++;
  }
  return have_all_reported || silent_voters >= elected_with_.quorum() || now >= older_leases_end_at_;
}

std::vector<NodeId> LeaseGrantor::holders() const {
  std::vector<NodeId> ids;
  for (const auto& [id, member] : members_) {
    if (member.reported.holds_until != Deadline()) ids.push_back(id);
  }
  return ids;
}

bool LeaseGrantor::has_subscribers() const {
  return std::ranges::any_of(members_, [this](const auto& each) {
    return each.first != self_ && each.second.reported.subscribed_until != Deadline();
  });
}

bool LeaseGrantor::is_refused_as_too_far(NodeId id, Deadline now) const {
  const auto found = members_.find(id);
  return found != members_.end() && now < found->second.reported.too_far_until;
}

Index LeaseGrantor::released_for(NodeId writer, Index commit) const {
  Index released = commit;
  for (const auto& [id, member] : members_) {
    if (id != writer && id != self_ && member.reported.holds_until != Deadline())
      released = std::min(released, member.reported.applied);
  }
  return released;
}

std::vector<std::pair<NodeId, LeaseReply>> LeaseGrantor::take_releases(Index limit) {
  std::vector<std::pair<NodeId, LeaseReply>> replies;
  for (auto& [id, member] : members_) {
    Reported& reported = member.reported;
    if (id == self_ || reported.subscribed_until == Deadline()) continue;

    const Index released = released_for(id, limit);
    if (released <= reported.released) continue;
    reported.released = released;
    replies.emplace_back(id, LeaseReply{.boot = reported.boot, .released = released});
  }
  return replies;
}

}  // namespace dqlite::raft
