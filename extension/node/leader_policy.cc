#include "extension/node/leader_policy.h"

#include <algorithm>
#include <exception>
#include <list>
#include <string>
#include <utility>

#include "codec/base/log/log_queue.h"
#include "codec/base/threads/memory_retry.h"
#include "codec/base/threads/thread.h"
#include "extension/node/health/node_condition.h"

namespace dqlite::extension {
namespace {

// Rule 3. With a smaller ratio, chance would move leadership among machines that share the load.
constexpr uint64_t kLocalityRatio = 3;
constexpr int kWaitingShare = 10;
// Round trips that a transaction on a follower takes beyond those of a transaction on the leader.
constexpr int kExtraRoundTrips = 2;
// Rule 4. If two machines share one request a second at random, so many in a row reach the follower once in 18 hours.
constexpr int kDominantChecks = 15;
constexpr uint64_t kDominantTenths = 9;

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
  if (best != nullptr && !(is_new_leader && status.leads_by_transfer)) {
    if (raft::is_becoming_replica(self->member, self->replica)) {
      choice = {best->member, "because this node has role=standby"};
    } else if (status.has_slow_disk) {
      choice = {best->member, "because this node's disk is slow"};
    } else if (best->weight < self->weight) {
      choice = {best->member, "which has a lower weight"};
    } else if (best->weight == self->weight) {
      const bool gains = !is_new_leader && window_ends && gains_from_leading(best->member.id, counts, now);
      if (gains || is_main_writer(best->member.id)) choice = {best->member, "where most writes originate"};
    }
  }
  if (window_ends) begin_window(counts, now);
  if (!choice) return std::nullopt;
  Peer& chosen = peers_.at(choice->member.id);
  chosen.wait = std::min<Clock::duration>(2 * wait_of(chosen, now), timings_.max_candidate_wait);
  chosen.attempted_at = now;
  chosen.ready_since = now;
  return choice;
}

void LeaderPolicy::observe(const raft::NodeStatus& status, const vfs::CommitCounts& counts, Deadline now) {
  if (status.term != term_) {
    term_ = status.term;
    term_began_ = now;
    begin_window(counts, now);
    last_counts_ = counts;
    for (auto& [id, peer] : peers_) {
      peer.ready_since.reset();
      peer.dominant_checks = 0;
    }
  }
  for (const raft::MemberStatus& member : status.members) {
    Peer& peer = peers_[member.member.id];
    peer.ready_since = member.is_ready_to_lead ? std::optional(peer.ready_since.value_or(now)) : std::nullopt;
    if (member.round_trip)
      peer.round_trip = std::min(*member.round_trip, peer.round_trip.value_or(*member.round_trip));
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
  for (auto& [id, peer] : peers_) peer.round_trip.reset();
}

// Attempts are forgotten after twice the longest wait, so never while they continue.
Clock::duration LeaderPolicy::wait_of(const Peer& peer, Deadline now) const {
  const bool is_forgotten = now > peer.attempted_at + 2 * timings_.max_candidate_wait;
  return std::max<Clock::duration>(timings_.candidate_wait, is_forgotten ? Clock::duration() : peer.wait);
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
    const Peer& peer = peers_.at(member.member.id);
    if (!peer.ready_since || now < *peer.ready_since + wait_of(peer, now)) continue;
    if (best == nullptr || is_better(member, *best)) best = &member;
  }
  return best;
}

// The distances between followers are unknown here. A follower is taken to lose nothing if it is at least half as far
// from this node as the candidate. All other transactions count against the candidate.
bool LeaderPolicy::gains_from_leading(raft::NodeId id, const vfs::CommitCounts& counts, Deadline now) const {
  const auto cost_of = [this](const Peer& peer) {
    return timings_.forwarding_cost + kExtraRoundTrips * peer.round_trip.value_or(Clock::duration());
  };
  const Clock::duration cost = cost_of(peers_.at(id));
  const uint64_t commits = commits_of(id, counts);
  if (kWaitingShare * cost * static_cast<int64_t>(commits) < now - window_began_) return false;
  uint64_t unharmed = 0;
  for (const auto& [other, peer] : peers_) {
    if (peer.round_trip && 2 * cost_of(peer) >= cost) unharmed += commits_of(other, counts);
  }
  const uint64_t total = std::max(counts.total - counts_before_.total, unharmed);
  return commits >= kLocalityRatio * (total - unharmed);
}

void LeaderBalancer::check(const raft::NodeStatus& status) {
  if (has_finished_.exchange(false)) join();
  if (thread_.joinable()) return;
  std::optional<LeaderChoice> choice = policy_.next(status, lease_server_.commit_counts(), Clock::now());
  if (!choice) return;
  thread_ = base::start_thread("dqlite-transfer", [this, to = std::move(*choice), term = status.term] {
    base::have_thread_data();
    try {
      const Status moved = transfer(to.member.id, term);
      const std::string what = "transferring leadership to " + to.member.address + ", " + to.reason;
      base::queue_log(moved ? what : what + "; the transfer failed: " + moved.message(), base::Level::kInfo);
    } catch (const std::exception&) {
      // The policy chooses the member again later.
    }
    has_finished_ = true;
  });
}

void LeaderBalancer::join() {
  if (thread_.joinable()) thread_.join();
}

Status LeaderBalancer::transfer(raft::NodeId target, raft::Term term) {
  std::list<vfs::LeasedLock> locks;
  if (!lease_server_.hold_write_locks(locks, Clock::now() + timings_.transfer_timeout))
    return {Code::kBusy, "timed out waiting for the open write transactions to finish"};
  // The locks may have been held by dqlite_transfer(), whose choice must not be undone.
  const raft::NodeStatus status = consensus_.status();
  const auto is_ready_target = [target](const raft::MemberStatus& member) {
    return member.member.id == target && member.is_ready_to_lead;
  };
  if (status.term != term || std::ranges::none_of(status.members, is_ready_target))
    return {Code::kBusy, "the leader has changed, or that member is no longer ready to lead"};
  // The time begins anew, because the locks must be held until the consensus has ended the transfer.
  return consensus_
      .change_members({raft::MemberAction::kTransfer, target, ""}, Clock::now() + timings_.transfer_timeout)
      .status();
}

}  // namespace dqlite::extension
