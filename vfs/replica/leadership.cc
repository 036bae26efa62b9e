#include "vfs/replica/leadership.h"

#include <algorithm>

#include "vfs/commit/read_lease_view.h"

namespace dqlite::vfs {
namespace {

// How often a write that waits for a leader checks whether another node leads.
constexpr std::chrono::milliseconds kLeaderCheckInterval{100};

// Returns when the first caller began to wait, which is `now` if none did before.
Deadline first_of(std::atomic<Deadline>& waiting_since, Deadline now) {
  Deadline first = Deadline::min();
  return waiting_since.compare_exchange_strong(first, now) ? now : first;
}

// Calls `wait` with short deadlines, and returns true as soon as that does. A failure before its deadline is final.
template <typename Wait>
bool wait_unless_cancelled(Deadline deadline, const Cancel& is_cancelled, const Wait& wait) {
  for (;;) {
    const Deadline step = std::min(deadline, Clock::now() + kLeaderCheckInterval);
    if (wait(step)) return true;
    if (step == deadline || Clock::now() < step || is_cancelled()) return false;
  }
}

}  // namespace

bool Leadership::wait_timed_out(std::chrono::milliseconds timeout, const Cancel& is_cancelled) {
  if (replicator_->is_caught_up()) return false;
  const Deadline now = Clock::now();
  const Deadline first = first_of(first_wait_, now);
  const NodeState node_state = replicator_->node_state();
  const bool is_led = node_state == NodeState::kLeader || node_state == NodeState::kFollower;
  const ReadLeaseView lease{replicator_->read_lease()};
  const Deadline leaderless_since = now - lease.leaderless_time().value_or(Clock::duration::zero());
  const Deadline deadline = (is_led ? now : std::min(first, leaderless_since)) + timeout;
  if (deadline <= now) return first == now;

  const auto catch_up = [this](Deadline step) { return replicator_->wait_caught_up(step).is_ok(); };
  return !wait_unless_cancelled(deadline, is_cancelled, catch_up);
}

bool Leadership::may_lead_soon() {
  const NodeState node_state = replicator_->node_state();
  if (write_term() == 0) return may_lead(node_state);
  return node_state == NodeState::kFollower || node_state == NodeState::kLeaderless;
}

bool Leadership::wait_for_leader(Deadline begin, std::chrono::milliseconds timeout,
                                 const AppBusyHandler& busy_handler, const Cancel& is_cancelled) {
  if (!may_lead_soon()) {
    leaderless_.store(Deadline::min());
    return true;
  }
  const Deadline now = Clock::now();
  const Deadline deadline = std::min(begin, first_of(leaderless_, now)) + timeout;
  await_leader(std::min(deadline, now + timings_.brief_wait));
  while (may_lead_soon() && Clock::now() < deadline && busy_handler()) {
  }
  return wait_unless_cancelled(deadline, is_cancelled, [this](Deadline step) { return await_leader(step); });
}

bool Leadership::await_leader(Deadline deadline) {
  while (may_lead_soon()) {
    if (Clock::now() >= deadline || !replicator_->wait_leader(deadline)) return false;
    // If this node is the leader, it may write when the first entry of its term is applied, unless another
    // one takes over before.
    MutexLock lock(leading_);
    const Deadline until = std::min(deadline, Clock::now() + kLeaderCheckInterval);
    while (may_lead_soon() && led_.wait_until(leading_, until)) {
    }
  }
  return true;
}

void Leadership::follow(uint64_t term) {
  follow_term_.store(0);  // first: see Database::put_on_tip
  for (const SharedDatabase& database : catalog_.list().databases) database->discard_all();
  follow_term_.store(term);
}

// A proposal of an earlier term that was not committed before this term's first entry never will be [G69].
void Leadership::enter_term(uint64_t term) {
  if (term == entered_term_) return;
  if (write_term() == 0) follow(term);
  entered_term_ = term;
}

void Leadership::note_leader() {
  if (leaderless_.load() != Deadline::min()) leaderless_.store(Deadline::min());
}

void Leadership::gain(uint64_t term, bool has_remote_writers) {
  if (write_term() == 0) follow(0);
  if (has_remote_writers) failover_grace_.begin(Clock::now());
  {
    MutexLock lock(leading_);
    write_term_.store(term);
    leaderless_.store(Deadline::min());
  }
  led_.notify_all();
}

void Leadership::lose() {
  write_term_.store(0);  // first: see Database::put_on_tip
  follow_term_.store(0);
  for (const SharedDatabase& database : catalog_.list().databases) {
    database->discard_all();
    database->write_lock().end_term();
  }
  failover_grace_.end();

  const MutexLock lock(leading_);
  led_.notify_all();
}

}  // namespace dqlite::vfs
