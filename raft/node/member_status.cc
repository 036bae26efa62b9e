// What a member shows of itself: its NodeState, for the threads of the application, and the rows of its status.

#include <algorithm>
#include <chrono>
#include <limits>
#include <utility>

#include "raft/membership/known_leader.h"
#include "raft/node.h"
#include "raft/node/member_runtime.h"

namespace dqlite::raft {

namespace {

constexpr int kLagReportTicks = 5;
constexpr int kLagHoldsTicks = 8 * kLagReportTicks;
// Time in shortest election time-outs for which a follower's LagReply holds, and by which a follower that is ready to
// lead may be behind. Shorter ones would exclude distant or busy members.
constexpr int kReplyHolds = 2;
constexpr int kLongestLagToLead = 2;

uint64_t microseconds_of(Deadline time) {
  return static_cast<uint64_t>(time.time_since_epoch() / std::chrono::microseconds(1));
}

}  // namespace

NodeState MemberRuntime::node_state() const {
  if (is_removed() && core_.role() != Role::kLeader) return NodeState::kRemoved;
  if (core_.role() == Role::kLeader) return NodeState::kLeader;
  return core_.leader() != 0 ? NodeState::kFollower : NodeState::kLeaderless;
}

// True for a spare. A spare gets no log entries, so it counts as caught up with what it has.
bool MemberRuntime::is_spare() const {
  const Member* self = core_.committed_configuration().find(core_.self());
  return self != nullptr && self->role == MemberRole::kSpare;
}

// Runs before the applier gets entries. A spare learns of no commit after its demotion until it is promoted, so such a
// commit shows a promotion whose index is not known yet.
void MemberRuntime::track_admission() {
  std::atomic<Index>& admitted_at = services_.shared.admitted_at;
  if (is_spare()) {
    if (spare_since_ == 0) spare_since_ = core_.committed_configuration_index();
    if (core_.commit_index() > spare_since_) admitted_at.store(std::numeric_limits<Index>::max());
  } else if (std::exchange(spare_since_, 0) != 0) {
    admitted_at.store(core_.committed_configuration_index());
  }
}

// A batch records the commit of earlier batches only, and an idle cluster sends no further one. After a crash this member
// would then serve no read until it hears a leader.
void MemberRuntime::store_admission() {
  const Index admitted_at = services_.shared.admitted_at.load();
  if (admitted_at <= stored_admission_ || admitted_at > std::min(core_.commit_index(), core_.durable_index()))
    return;
  stored_admission_ = admitted_at;
  if (core_.role() != Role::kFollower || core_.leader() == 0) return;
  Persist persist;
  persist.commit = admitted_at;
  persist.records_commit = true;
  services_.writer.put(std::move(persist));
}

void MemberRuntime::update_shared_state() {
  SharedNodeState& shared = services_.shared;
  const Index commit = core_.commit_index();
  const Index durable = std::min(commit, core_.durable_index());
  shared.report_at.store(report_at());
  // Readers must see at once what this node acknowledged before its restart, so that must be applied, too
  // [A2].
  const Index applied = shared.applied.load();
  const bool caught_up = shared.caught_up.load() || removed_ || std::min(commit, applied) >= caught_up_at_ ||
                         (is_spare() && applied >= commit);
  if (core_.leader() != 0 && std::exchange(counted_term_, core_.term()) != core_.term()) leader_changes_++;
  shared.leader_term.store(removed_ || core_.leader() == 0 ? 0 : core_.term());
  const Member* self = core_.configuration().find(core_.self());
  shared.is_spare.store(self != nullptr && self->role == MemberRole::kSpare);
  shared.node_state.store(node_state());
  shared.commit.store(commit);
  shared.durable.store(durable);
  shared.leader.store(removed_ ? 0 : core_.leader());
  shared.caught_up.store(caught_up);
  shared.changed();
  const bool leads = noop_ != 0 && shared.applied.load() >= noop_;
  if (!leads || leading_waiters_.empty()) return;
  for (const StatusCompletion& waiter : leading_waiters_) waiter->complete(Status::ok());
  leading_waiters_.clear();
}

// Index at which the applier wakes the loop. The loop needs to know at once when the node has caught up, and
// when the no-op of its term or a held entry is applied; anything else it learns with its next iteration.
Index MemberRuntime::report_at() const {
  constexpr Index kUnreported = 64;
  if (!services_.shared.caught_up.load()) return 0;
  if (const Index held = core_.first_held(); held != 0) return held;
  const Index later = applied_told_ + kUnreported;
  return noop_ > applied_told_ ? std::min(noop_, later) : later;
}

// A follower cannot know its lag by itself: the leader tells it of no commit beyond what it has.
void MemberRuntime::tell_lags() {
  if (core_.role() != Role::kLeader || ticks_ % kLagReportTicks != 0) return;
  const bool is_unfit = fitness_.is_long_blocked();
  for (const PeerStatus& peer : core_.peers()) {
    if (const std::optional<uint64_t> lag = lag_of(peer))
      services_.network.send_lag_report(
          peer.member.id, {*lag, core_.commit_index(), is_unfit, microseconds_of(services_.loop.now())});
  }
}

std::optional<net::LagReply> MemberRuntime::handle_lag_report(NodeId from, const net::LagReport& report) {
  if (from == 0 || from != core_.leader()) return std::nullopt;
  lag_told_at_ = ticks_;
  lag_report_ = report;
  const uint64_t weight = services_.handshake.placement_of(core_.self()).value_or(Placement{}).weight;
  return net::LagReply{report.sent_us, weight, is_ready_to_lead()};
}

// True if this follower would commit at once as the leader, and would have no reason to hand over again.
bool MemberRuntime::is_ready_to_lead() const {
  return !removed_ && services_.shared.caught_up.load() && !fitness_.is_blocked() && own_trouble().empty() &&
         std::cmp_less(progress_.behind_ticks(), kLongestLagToLead * services_.options.election_ticks);
}

void MemberRuntime::handle_lag_reply(NodeId from, const net::LagReply& reply) {
  const uint64_t now_us = microseconds_of(services_.loop.now());
  if (core_.role() != Role::kLeader || reply.sent_us > now_us) return;
  services_.handshake.set_weight_of(from, reply.weight);
  lag_replies_[from] = {ticks_, std::chrono::microseconds(now_us - reply.sent_us), reply.is_ready_to_lead};
}

void MemberRuntime::add_lag_reply(MemberStatus& member) const {
  const auto found = lag_replies_.find(member.member.id);
  if (found == lag_replies_.end()) return;
  const HeardReply& reply = found->second;
  if (ticks_ - reply.at_tick > kReplyHolds * services_.options.election_ticks) return;
  member.round_trip = reply.round_trip;
  member.is_ready_to_lead = reply.is_ready_to_lead && member.member.role == MemberRole::kVoter &&
                            core_.is_in_contact(member.member.id);
}

// True if this member follows, and a leader has reported to it lately.
bool MemberRuntime::has_lag_report() const {
  return core_.role() != Role::kLeader && lag_told_at_ && ticks_ - *lag_told_at_ <= kLagHoldsTicks;
}

std::optional<uint64_t> MemberRuntime::lag_of(const PeerStatus& peer) const {
  const bool is_self = peer.member.id == core_.self();
  if (peer.member.role == MemberRole::kSpare) return std::nullopt;
  if (core_.role() == Role::kLeader) {
    if (is_self) return 0;
    if (peer.match == 0) return std::nullopt;  // it has acknowledged nothing to this leader
    return peer.match < log_->start().last.index ? kBeyondLog
                                                 : log_->bytes_between(peer.match, core_.commit_index());
  }
  if (!is_self || !has_lag_report()) return std::nullopt;
  const uint64_t unapplied = log_->bytes_between(services_.shared.applied.load(), core_.commit_index());
  return lag_report_.bytes + std::min(unapplied, kBeyondLog - lag_report_.bytes);
}

std::optional<Status> MemberRuntime::link_to(const std::string& address) const {
  for (const Member& member : core_.configuration().members) {
    if (member.address == address) return services_.network.link_refusal(member.id);
  }
  return std::nullopt;
}

std::string MemberRuntime::own_trouble() const {
  std::string all = damage_;
  // The log of a removed node is expected to lack the cluster's newer entries.
  for (const std::string& trouble :
       {corruption_, log_read_failure_, space_.trouble(), removed_ ? "" : peer_records_.trouble()}) {
    if (!trouble.empty()) all += (all.empty() ? "" : "; ") + trouble;
  }
  return all;
}

std::string MemberRuntime::problem_of(const Member& member) const {
  if (member.id == core_.self() && !own_trouble().empty()) return own_trouble();
  const Status refused = services_.network.link_refusal(member.id);
  if (!refused) return refused.message();
  const Configuration& configuration = core_.configuration();
  const bool is_second = configuration.members.size() == 2 && configuration.voter_count() == 1 &&
                         services_.options.roles.voters > 2;
  if (!is_second || member.role != MemberRole::kStandby || member.pinned || member.promote) return {};
  return "does not become a voter until a third member joins, because with two voters the "
         "failure of either one stops the cluster; to promote it anyway, run dqlite_role(" +
         std::to_string(member.id) + ", 'voter')";
}

void MemberRuntime::fill(NodeStatus& status) const {
  // The directory is marked with a level before the entry that raises it is durable here.
  if (const Result<LogStart> stored =
          core_.log_start_at(std::min(core_.commit_index(), core_.durable_index())))
    status.feature_level = stored->configuration.feature_level;
  status.term = core_.term();
  const std::optional<Member> leader = removed_ ? std::nullopt : known_leader(core_, services_.network);
  status.leader = leader ? leader->id : 0;
  status.leader_address = leader ? leader->address : "";
  status.last_index = core_.last().index;
  status.last_term = core_.last().term;
  const EntryId log_start = log_->start().last;
  status.log_start = log_start.index;
  status.log_start_term = log_start.term;
  status.log_bytes = log_->size_bytes();
  status.log_bytes_dropped = log_->dropped_bytes();
  status.sync_count = log_->sync_count();
  const auto tick_ms = static_cast<uint64_t>(services_.options.tick_ms);
  status.leaderless_ms = static_cast<uint64_t>(leaderless_ticks_) * tick_ms;
  status.behind_ms = progress_.behind_ticks() * tick_ms;
  status.log_stall_ms = progress_.log_stall_ticks() * tick_ms;
  status.is_leader_unfit = has_lag_report() && lag_report_.is_leader_unfit;
  status.leader_changes = leader_changes_;
  status.is_handing_over =
      hand_over_seen_at_ && ticks_ - *hand_over_seen_at_ < services_.options.election_ticks;
  status.leads_by_transfer = leads_by_transfer_;
  status.warning = own_trouble();
  status.departure = removed_ ? "" : departures_.warning();
  status.corruption = corruption_;
  status.log_full = space_.is_full() ? space_.trouble() : "";
  std::tie(status.snapshot_received, status.snapshot_size) = receiver_.progress();
  status.members.clear();
  for (const PeerStatus& peer : core_.peers()) {
    MemberStatus member;
    member.member = peer.member;
    member.is_leader = peer.is_leader && !removed_;
    member.is_self = peer.member.id == core_.self();
    member.match_index = peer.match;
    member.boot_counter = services_.handshake.boot_counter_of(peer.member.instance);
    const int ticks = peer.ticks_since_contact;
    if (ticks >= 0) member.last_contact_ms = static_cast<int64_t>(ticks) * services_.options.tick_ms;
    if (const std::optional<Placement> placement = services_.handshake.placement_of(peer.member.id)) {
      member.failure_domain = placement->failure_domain;
      member.weight = placement->weight;
      member.url = placement->url;
    }
    member.grants_leases = services_.handshake.grants_leases(peer.member.id);
    member.version = services_.handshake.version_of(peer.member);
    member.problem = problem_of(peer.member);
    member.is_refused = !services_.network.link_refusal(peer.member.id);
    const uint64_t silent_ms = core_.role() == Role::kLeader
                                   ? role_manager_.silent_ms(peer.member.id)
                                   : silence_.silent_ticks(peer.member.id) * tick_ms;
    member.silent_ms = member.is_self || removed_ ? 0 : static_cast<int64_t>(silent_ms);
    member.lag_bytes = lag_of(peer);
    add_lag_reply(member);
    if (!removed_ || !member.is_self) status.members.push_back(std::move(member));
  }
  if (!removed_) return;
  MemberStatus self;
  self.member.id = core_.self();
  self.member.address = own_address_;
  self.is_removed = self.is_self = true;
  self.grants_leases = true;
  self.version = services_.handshake.version_of(self.member);
  self.problem = refusal_of_removed().message();
  status.members.push_back(std::move(self));
}

}  // namespace dqlite::raft
