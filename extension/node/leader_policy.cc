#include "extension/node/leader_policy.h"

#include <algorithm>

#include "extension/node/health/node_condition.h"
#include "raft/net/peer_version.h"

namespace dqlite::extension {
namespace {

// Rule 4. With a smaller ratio, chance would move leadership among machines that share the load.
constexpr uint64_t kLocalityRatio = 3;
constexpr int kWaitingShare = 10;
// Round trips that a transaction on a follower takes beyond those of a transaction on the leader.
constexpr int kExtraRoundTrips = 2;
// Rule 5. If two machines share one request a second at random, so many in a row reach the follower once in 18 hours.
constexpr int kDominantChecks = 15;
constexpr uint64_t kDominantTenths = 9;

void keep_shortest(std::optional<Clock::duration>& shortest, std::optional<Clock::duration> sample) {
  if (sample) shortest = std::min(*sample, shortest.value_or(*sample));
}

// True if the member's writers do not outwait their busy timeouts while the leader changes.
bool runs_older_release(const raft::MemberStatus& member) {
  return !member.version.empty() && !raft::net::waits_for_older_leases(member.version);
}

}  // namespace

std::optional<LeaderChoice> LeaderPolicy::next(const raft::NodeStatus& status,
                                               const vfs::CommitCounts& counts, Deadline now) {
  const raft::MemberStatus* self = own_member(status);
  if (status.node_state != raft::NodeState::kLeader || self == nullptr) return std::nullopt;
  observe(status, counts, now);
  const bool is_new_leader = now < term_began_ + timings_.leader_cooldown;
  const bool window_ends = now >= window_began_ + timings_.locality_window;
  const raft::MemberStatus* best = best_candidate(status, counts, now);
  std::optional<LeaderChoice> choice;
  if (best != nullptr && !is_cooling_down(status, now)) {
    if (raft::is_becoming_replica(self->member, self->replica)) {
      choice = {best->member, "because this node has role=standby"};
    } else if (status.has_slow_disk) {
      choice = {best->member, "because this node's disk is slow"};
    } else if (best->weight < self->weight) {
      choice = {best->member, "which has a lower weight"};
    } else if (best->weight == self->weight && !is_slow_for_its_distance(*best)) {
      const bool gains = !is_new_leader && window_ends && gains_from_leading(best->member.id, counts, now);
      if (gains || is_main_writer(best->member.id)) choice = {best->member, "where most writes originate"};
    }
  }
  if (window_ends) begin_window(counts, now);
  if (choice) note_attempt(choice->member.id, now);
  return choice;
}

bool LeaderPolicy::note_commit(const vfs::FollowerCommit& commit, Deadline now) {
  const auto found = peers_.find(commit.member);
  if (found == peers_.end()) return false;

  Peer& peer = found->second;
  const Clock::duration cost = cost_of(peer.term_round_trip);
  peer.bursts.count(commit, cost, now);
  if (now < next_burst_check_ || !peer.bursts.justifies_transfer(cost) || !is_candidate(peer, now))
    return false;

  next_burst_check_ = now + timings_.burst_loss;
  return true;
}

std::optional<LeaderChoice> LeaderPolicy::follow_burst(raft::NodeId id, const raft::NodeStatus& status,
                                                       const OpenWork& work, Deadline now) {
  // The candidates and the cooldown of another term are unknown until its first check.
  if (status.node_state != raft::NodeState::kLeader || status.term != term_) return std::nullopt;
  if (is_cooling_down(status, now) || std::ranges::any_of(status.members, runs_older_release))
    return std::nullopt;

  const raft::MemberStatus* self = own_member(status);
  const auto member =
      std::ranges::find(status.members, id, [](const raft::MemberStatus& each) { return each.member.id; });
  if (self == nullptr || member == status.members.end()) return std::nullopt;
  if (member->weight != self->weight || has_better_placed_voter(status, *member)) return std::nullopt;
  if (!member->is_ready_to_lead || !member->is_punctual.value_or(false)) return std::nullopt;

  // A transaction that has one lock and needs another, which the transfer has, would fail after `deadlock_timeout`.
  const Clock::duration longest_wait = timings_.deadlock_timeout - timings_.burst_lock_wait;
  const Clock::duration lock_wait =
      std::min(timings_.burst_lock_wait + cost_of(peers_.at(id).term_round_trip), longest_wait);
  if (work.has_clients || work.longest_write > lock_wait / 2) return std::nullopt;

  note_attempt(id, now);
  return LeaderChoice{member->member, "where a burst of writes originates", lock_wait};
}

void LeaderPolicy::note_attempt(raft::NodeId id, Deadline now) {
  Peer& chosen = peers_.at(id);
  chosen.wait = std::min<Clock::duration>(2 * wait_of(chosen, now), timings_.max_candidate_wait);
  chosen.attempted_at = now;
  chosen.ready_since = now;
}

void LeaderPolicy::observe(const raft::NodeStatus& status, const vfs::CommitCounts& counts, Deadline now) {
  if (status.term != term_) {
    term_ = status.term;
    term_began_ = now;
    begin_window(counts, now);
    last_counts_ = counts;
    for (auto& [id, peer] : peers_) {
      peer.ready_since.reset();
      peer.term_round_trip.reset();
      peer.dominant_checks = 0;
    }
  }
  for (const raft::MemberStatus& member : status.members) {
    Peer& peer = peers_.try_emplace(member.member.id, timings_).first->second;
    peer.ready_since = member.is_ready_to_lead ? std::optional(peer.ready_since.value_or(now)) : std::nullopt;
    keep_shortest(peer.window_round_trip, member.round_trip);
    keep_shortest(peer.term_round_trip, member.round_trip);
  }
  count_dominant_checks(counts);
}

void LeaderPolicy::count_dominant_checks(const vfs::CommitCounts& counts) {
  const uint64_t total = counts.total - last_counts_.total;
  if (total == 0) return;

  for (auto& [id, peer] : peers_) {
    const uint64_t commits = counts.of_follower(id) - last_counts_.of_follower(id);
    const bool is_dominant = 10 * commits >= kDominantTenths * total;
    peer.dominant_checks = is_dominant ? std::min(peer.dominant_checks + 1, kDominantChecks) : 0;
  }
  last_counts_ = counts;
}

void LeaderPolicy::begin_window(const vfs::CommitCounts& counts, Deadline now) {
  window_began_ = now;
  counts_before_ = counts;
  for (auto& [id, peer] : peers_) peer.window_round_trip.reset();
}

// Attempts are forgotten after twice the longest wait, so never while they continue.
Clock::duration LeaderPolicy::wait_of(const Peer& peer, Deadline now) const {
  const bool is_forgotten = now > peer.attempted_at + 2 * timings_.max_candidate_wait;
  return std::max<Clock::duration>(timings_.candidate_wait, is_forgotten ? Clock::duration() : peer.wait);
}

bool LeaderPolicy::is_candidate(const Peer& peer, Deadline now) const {
  return peer.ready_since && now >= *peer.ready_since + wait_of(peer, now);
}

// Rule 1.
bool LeaderPolicy::is_cooling_down(const raft::NodeStatus& status, Deadline now) const {
  return status.leads_by_transfer && now < term_began_ + timings_.leader_cooldown;
}

// Returns by how much a lease delays a transaction of a follower that has this round trip.
Clock::duration LeaderPolicy::cost_of(std::optional<Clock::duration> round_trip) const {
  return timings_.forwarding_cost + kExtraRoundTrips * round_trip.value_or(Clock::duration());
}

// A healthy member has marks if it is far from the others, and should still lead if its machine is the only one that writes.
bool LeaderPolicy::is_slow_for_its_distance(const raft::MemberStatus& member) const {
  if (member.is_punctual.value_or(true) || !member.commit_delay) return false;
  return *member.commit_delay > cost_of(peers_.at(member.member.id).term_round_trip);
}

// True if another voter has a lower weight than the candidate, or is less than half as far from this node. The candidate would
// lead for a minute at least, and so would slow down the machines near this node long after its burst.
bool LeaderPolicy::has_better_placed_voter(const raft::NodeStatus& status,
                                           const raft::MemberStatus& candidate) const {
  const Clock::duration cost = cost_of(peers_.at(candidate.member.id).term_round_trip);
  return std::ranges::any_of(status.members, [&](const raft::MemberStatus& other) {
    if (other.is_ready_to_lead && other.weight < candidate.weight) return true;

    const auto peer = peers_.find(other.member.id);
    if (other.member.role != raft::MemberRole::kVoter || peer == peers_.end()) return false;
    return peer->second.term_round_trip && 2 * cost_of(peer->second.term_round_trip) < cost;
  });
}

// Returns the number of a follower's transactions in this window.
uint64_t LeaderPolicy::commits_of(raft::NodeId id, const vfs::CommitCounts& counts) const {
  return counts.of_follower(id) - counts_before_.of_follower(id);
}

bool LeaderPolicy::is_main_writer(raft::NodeId id) const {
  return peers_.at(id).dominant_checks == kDominantChecks;
}

// Returns the candidate with the lowest weight, and among those the main writer, or else the one with the most transactions.
const raft::MemberStatus* LeaderPolicy::best_candidate(const raft::NodeStatus& status,
                                                       const vfs::CommitCounts& counts, Deadline now) const {
  const auto is_better = [&](const raft::MemberStatus& one, const raft::MemberStatus& other) {
    if (one.weight != other.weight) return one.weight < other.weight;
    if (is_main_writer(one.member.id) != is_main_writer(other.member.id))
      return is_main_writer(one.member.id);
    return commits_of(one.member.id, counts) > commits_of(other.member.id, counts);
  };
  const raft::MemberStatus* best = nullptr;
  for (const raft::MemberStatus& member : status.members) {
    if (!is_candidate(peers_.at(member.member.id), now)) continue;
    if (best == nullptr || is_better(member, *best)) best = &member;
  }
  return best;
}

// The distances between followers are unknown here. A follower is taken to lose nothing if it is at least half as far
// from this node as the candidate. All other transactions count against the candidate.
bool LeaderPolicy::gains_from_leading(raft::NodeId id, const vfs::CommitCounts& counts, Deadline now) const {
  const Clock::duration cost = cost_of(peers_.at(id).window_round_trip);
  const uint64_t commits = commits_of(id, counts);
  if (kWaitingShare * cost * static_cast<int64_t>(commits) < now - window_began_) return false;
  uint64_t unharmed = 0;
  for (const auto& [other, peer] : peers_) {
    if (peer.window_round_trip && 2 * cost_of(peer.window_round_trip) >= cost)
      unharmed += commits_of(other, counts);
  }
  const uint64_t total = std::max(counts.total - counts_before_.total, unharmed);
  return commits >= kLocalityRatio * (total - unharmed);
}

}  // namespace dqlite::extension
