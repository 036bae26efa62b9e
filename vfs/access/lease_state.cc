#include "vfs/access/lease_state.h"

#include <algorithm>
#include <utility>

namespace dqlite::vfs {
namespace {

// Keeps a malformed grant from overflowing a deadline.
constexpr uint64_t kLongestHeldUs = UINT32_MAX;

// True if the table in the header has this transition.
bool is_transition(LeasePhase from, LeasePhase to) {
  switch (to) {
    case LeasePhase::kRequested:
      return from == LeasePhase::kConnecting;
    case LeasePhase::kGranted:
      return from == LeasePhase::kRequested;
    case LeasePhase::kInRound:
      return from == LeasePhase::kGranted;
    default:
      return true;
  }
}

}  // namespace

// Every transition goes through here.
bool LeaseState::change(LeasePhase to) {
  if (!DQLITE_CHECK(checks_, is_transition(phase_, to))) return false;
  phase_ = to;
  if (!has_link()) request_ = {};
  return true;
}

// --- the writer that waits ---

Deadline LeaseState::begin_wait(Deadline deadline, Deadline now) {
  if (phase_ == LeasePhase::kIdle && change(LeasePhase::kConnecting)) asked_at_ = now;
  awaited_until_ = std::max(deadline, asked_at_ + timings_.first_reply);
  return awaited_until_;
}

void LeaseState::end_wait(Deadline now) {
  awaited_until_ = Deadline::min();
  used_at_ = now;
}

void LeaseState::begin_round(const Grant& adopted, size_t transactions) {
  if (&adopted != request_.unadopted_tip.get() || !change(LeasePhase::kInRound)) return;
  request_.unadopted_tip.reset();
  request_.transactions_left = transactions;
}

// --- the link ---

void LeaseState::handle_request(Deadline sent_at, Deadline now) {
  if (!change(LeasePhase::kRequested)) return;
  request_.sent_at = sent_at;
  request_.heard_at = request_.heartbeat_at = now;
  proposal_count_ = 0;
}

void LeaseState::handle_waiting(Deadline now) {
  if (DQLITE_CHECK(checks_, phase_ == LeasePhase::kRequested)) request_.heard_at = now;
}

void LeaseState::handle_grant(Grant grant, Deadline now) {
  Grant head{grant.lease, grant.term, grant.applied, grant.newest, grant.takes_proposals};
  head.takes_encoded = grant.takes_encoded;
  const TipDigest digest{grant.tip_checksum, grant.tip_page_count};
  const std::chrono::microseconds held(std::min(grant.held_us, kLongestHeldUs));
  auto tip = head.takes_proposals != 0 ? std::make_shared<const Grant>(std::move(grant)) : nullptr;
  if (!change(LeasePhase::kGranted)) return;
  request_.grant = std::move(head);
  request_.unadopted_tip = std::move(tip);
  request_.tip = digest;
  request_.held_until = request_.sent_at + held;
  granted_at_ = now;
}

void LeaseState::handle_link_lost() {
  if (has_link()) change(LeasePhase::kConnecting);
}

bool LeaseState::is_server_silent(Deadline now) const {
  return phase_ == LeasePhase::kRequested && now >= request_.heard_at + timings_.server_silence;
}

// --- the transaction ---

void LeaseState::claim() {
  use_.is_claimed = true;
  use_.wanted_until = Deadline::max();
}

void LeaseState::unclaim(Deadline wanted_until) {
  use_ = {.wanted_until = wanted_until};
}

LeaseState::Output LeaseState::pass_to_guest() {
  if (!is_granted() || std::exchange(request_.is_for_guest, true)) return {};
  return {codec::sharing::Heartbeat{.is_for_guest = 1}};
}

LeaseState::Output LeaseState::propose(const TipDigest& after, bool has_next_writer, Deadline now) {
  if (!DQLITE_CHECK(checks_, phase_ == LeasePhase::kInRound)) return end();
  request_.heartbeat_at = now;
  request_.tip = after;
  proposal_count_++;
  return pass_on(has_next_writer, now);
}

LeaseState::Output LeaseState::pass_on(bool has_next_writer, Deadline now) {
  used_at_ = now;
  const bool has_time = now < granted_at_ + timings_.round_limit.load();
  if (request_.transactions_left <= 1 || !has_next_writer || !has_time) return end();

  request_.transactions_left--;
  return {};
}

// --- time ---

bool LeaseState::is_wanted(bool has_writer, Deadline now) const {
  return (has_writer && !use_.is_claimed) || now < use_.wanted_until;
}

// A guest's activity and timeout arrive only with its heartbeats, which may be late.
bool LeaseState::is_inactive(Deadline now) const {
  if (!idle_timeout_ || use_.was_active) return false;
  const Clock::duration timeout =
      use_.idle_ms != 0 ? std::chrono::milliseconds(use_.idle_ms) : *idle_timeout_;
  const Clock::duration delay = request_.is_for_guest ? 2 * timings_.heartbeat : Clock::duration::zero();
  return now - used_at_ - delay >= timeout;
}

LeaseState::Output LeaseState::tick(bool has_writer, Deadline now) {
  // A request blocks nobody, so it keeps its place for a statement that SQLite is about to retry [G57].
  const bool keeps_place = !is_granted() && now < used_at_ + timings_.lease_linger;
  if (!is_wanted(has_writer, now) && !keeps_place) return end();
  if (is_granted() && is_inactive(now)) return end();
  return heartbeat(now);
}

LeaseState::Output LeaseState::heartbeat(Deadline now) {
  if (!has_link() || now < request_.heartbeat_at + timings_.heartbeat) return {};
  request_.heartbeat_at = now;
  const bool was_active = std::exchange(use_.was_active, false);
  if (was_active) used_at_ = now;
  return {codec::sharing::Heartbeat{.was_called = was_active ? 1U : 0U, .idle_ms = use_.idle_ms}};
}

LeaseState::Output LeaseState::end() {
  Output output;
  if (has_link()) output.link = is_granted() ? LinkAction::kRelease : LinkAction::kClose;
  change(LeasePhase::kIdle);
  return output;
}

}  // namespace dqlite::vfs
