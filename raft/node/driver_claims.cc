// Part of the driver for the address of a lost member: the other members go on greeting it there, and a new
// node in its place hears that before it founds a cluster (raft/bootstrap/address_claims.h).
#include "raft/node/driver.h"

namespace dqlite::raft {

namespace {

constexpr int kDiscoveryIntervalMs = 150;
// Time in which a new node hears each of these members, even if one greeting is lost or late.
constexpr uint64_t kListenMs = 2 * kDiscoveryIntervalMs;

}  // namespace

// --- without a cluster ---

void Driver::check_unclaimed(bool has_data, StatusCompletion completion) {
  claim_waiters_.emplace_back(has_data, std::move(completion));
  answer_unclaimed();
}

void Driver::answer_unclaimed() {
  const bool can_be_claimed = phase_ == Phase::kNew && !address_.empty();
  if (claim_waiters_.empty() || (can_be_claimed && life_ms_ < kListenMs)) return;
  const bool is_claimed = can_be_claimed && claims_.is_claimed(life_ms_);
  for (const auto& [has_data, waiter] : std::exchange(claim_waiters_, {})) {
    waiter->complete(is_claimed ? Status(Code::kNotLeader, claims_.refusal(address_, has_data))
                                : Status::ok());
  }
}

std::string Driver::warning_of_claims() const {
  if (!claims_.is_claimed(life_ms_)) return {};
  if (phase_ == Phase::kNew) return claims_.refusal(address_, false);
  return member() ? claims_.warning(address_) : "";
}

// --- as a member ---

// Greets lost members far more often than their links try to connect, and does not wait for a connection: at
// a machine that is down each attempt would take seconds. A process that hangs gets no second greeting before
// it answers, or it would find hundreds of them when it goes on.
void Driver::probe_lost_members() {
  if (!member() || --ticks_to_hello_ > 0 || member_->is_removed()) return;
  ticks_to_hello_ = kDiscoveryIntervalMs / parts_.options.tick_ms;
  lost_probes_.cancel_unreached();
  lost_probes_.tick();
  for (const auto& [id, place] : transport_.lost_peers()) {
    if (lost_probes_.awaits(place)) continue;
    net::Hello hello = member_hello();
    hello.expected_id = id;
    lost_probes_.ask(place, 0, hello, std::nullopt,
                     [this, peer = id](const Result<net::ProbeAnswer>& answer) {
                       if (answer && answer->hello.node_id == peer) transport_.wake(peer);  // peer is back
                     });
  }
}

}  // namespace dqlite::raft
