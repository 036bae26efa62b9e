#include "extension/programs/run/single/claimant.h"

#include <algorithm>
#include <utility>

namespace dqlite::launcher {
namespace {

constexpr std::chrono::milliseconds kShortRequestTimeout{1000};
// After this time a release is given up, and the lock expires instead. A holder's time outlasts an election.
constexpr std::chrono::milliseconds kReleaseTime{3000};
constexpr std::chrono::milliseconds kWithdrawalTime{500};
// With a shorter takeover time, kIdleClaimInterval would leave too little of it for an election.
constexpr uint32_t kMinIdleTakeoverMs = 5000;

}  // namespace

Claimant::Transition Claimant::transition(State state, Event event) {
  struct Row {
    State from;
    Event event;
    Transition to;
  };
  constexpr Row kRows[] = {
      {State::kWaiting, Event::kGranted, {State::kRunning, Action::kStartProgram}},
      {State::kWaiting, Event::kWithdrawn, {State::kReleasing}},
      {State::kRunning, Event::kSwitchover, {State::kSwitching, Action::kTerminateProgram}},
      {State::kRunning, Event::kUnhealthy, {State::kSwitching, Action::kTerminateProgram}},
      {State::kRunning, Event::kExpiring, {State::kExpiring, Action::kTerminateProgram}},
      {State::kRunning, Event::kLost, {State::kKilled, Action::kKillProgram}},
      {State::kRunning, Event::kOverdue, {State::kKilled, Action::kKillProgram}},
      {State::kRunning, Event::kProgramEnded, {State::kReleasing}},
      {State::kSwitching, Event::kExpiring, {State::kExpiring}},
      {State::kSwitching, Event::kLost, {State::kKilled, Action::kKillProgram}},
      {State::kSwitching, Event::kOverdue, {State::kKilled, Action::kKillProgram}},
      {State::kSwitching, Event::kProgramEnded, {State::kReleasing}},
      {State::kExpiring, Event::kLost, {State::kKilled, Action::kKillProgram}},
      {State::kExpiring, Event::kOverdue, {State::kKilled, Action::kKillProgram}},
      {State::kExpiring, Event::kProgramEnded, {State::kReleasing}},
      {State::kKilled, Event::kProgramEnded, {State::kReleasing}},
      {State::kReleasing, Event::kReleased, {State::kDone}},
  };

  for (const Row& row : kRows) {
    if (row.from == state && row.event == event) return row.to;
  }
  return {state};
}

Claimant::Claimant(codec::LockRequest claim, Deadline now,
                   std::optional<std::chrono::milliseconds> stop_timeout, ServiceRecord service)
    : claim_(std::move(claim)),
      waits_since_(now),
      stop_timeout_(stop_timeout),
      service_(std::move(service)),
      next_request_at_(now) {}

Claimant::Action Claimant::handle(Event event, Deadline now) {
  const Transition next = transition(state_, event);
  if (next.state == State::kReleasing && state_ != State::kReleasing) begin_release(now);

  state_ = next.state;
  if (next.action == Action::kTerminateProgram || next.action == Action::kKillProgram) {
    if (!ended_by_) ended_by_ = event;
    was_overdue_ = event == Event::kOverdue;
    program_stopping(now);
  }
  return next.action;
}

// The renewal is due at once, because members that are leaving wait only briefly for it.
void Claimant::report_stop(Deadline until, Deadline now) {
  if (!has_program()) return;

  if (now >= stopping_until_) next_request_at_ = now;
  stopping_until_ = std::max(stopping_until_, until);
}

void Claimant::program_stopping(Deadline now) {
  report_stop(Deadline::max(), now);
  if (has_program() && stop_timeout_) overdue_at_ = std::min(overdue_at_, now + *stop_timeout_);
}

void Claimant::program_may_stop(Deadline now) {
  report_stop(now + kAutomaticStopTimeout, now);
}

void Claimant::program_exited(bool has_succeeded, Deadline now) {
  if (has_program() && now >= stopping_until_) {
    // The program should start where a tool has made the last changes, and no other machine awaits its turn for a tool.
    comes_last_ = !claim_.details.is_tool;
    has_finished_ = has_succeeded && !claim_.details.is_tool;
    has_failed_ |= !has_succeeded;
  }
  report_stop(Deadline::max(), now);
}

Claimant::Action Claimant::restart(Deadline now) {
  if (state_ != State::kRunning || now < stopping_until_) return Action::kNone;

  if (!stop_timeout_) overdue_at_ = std::min(overdue_at_, now + kAutomaticStopTimeout);
  return handle(Event::kSwitchover, now);
}

bool Claimant::may_store(Deadline now) const {
  if (state_ != State::kKilled) return true;
  return was_overdue_ && !has_lost_contact() && now < kill_at();
}

void Claimant::begin_release(Deadline now) {
  gives_up_at_ = now + (has_program() ? kReleaseTime : kWithdrawalTime);
  next_request_at_ = now;
}

Claimant::Action Claimant::advance(Deadline now) {
  if (state_ == State::kReleasing && now >= gives_up_at_) return handle(Event::kReleased, now);
  if (has_program() && now >= kill_at()) return handle(Event::kLost, now);
  if (has_program() && now >= overdue_at_) return handle(Event::kOverdue, now);
  if (has_program() && now >= stop_at()) return handle(Event::kExpiring, now);
  return Action::kNone;
}

bool Claimant::sends_requests() const {
  return !sent_at_ && (state_ == State::kWaiting || renews() || state_ == State::kReleasing);
}

std::optional<codec::LockRequest> Claimant::take_request(Deadline now) {
  if (!sends_requests() || now < next_request_at_) return std::nullopt;
  sent_at_ = now;
  next_request_at_ = now + codec::kClaimInterval;
  is_release_open_ = state_ == State::kReleasing;

  codec::LockRequest request = claim_;
  request.action =
      is_release_open_ ? codec::LockRequest::Action::kRelease : codec::LockRequest::Action::kClaim;
  request.waited_ms = static_cast<uint64_t>((now - waits_since_) / std::chrono::milliseconds(1));
  request.report = service_.report();
  request.is_stopping = now < stopping_until_;
  request.has_finished = is_release_open_ && has_finished_;
  request.comes_last = is_release_open_ && comes_last_;
  if (is_release_open_ && has_failed_) request.details.ending = codec::LauncherDetails::Ending::kFailed;
  return request;
}

Claimant::Action Claimant::handle_answer(const codec::LockAnswer& answer, Deadline now) {
  const std::optional<Deadline> sent_at = std::exchange(sent_at_, std::nullopt);
  if (!sent_at || !answer.status.is_ok()) return Action::kNone;

  if (is_release_open_) return handle(Event::kReleased, now);
  if (answer.is_ready) ready_at_ = now;
  if (is_idle(answer, now)) next_request_at_ = *sent_at + codec::kIdleClaimInterval;
  if (state_ == State::kWaiting) service_.follow(answer.lock.report);
  if (state_ == State::kWaiting) return handle_grant(answer, *sent_at, now);
  if (answer.lock.fence != claim_.fence) return handle(Event::kLost, now);

  if (renews()) confirmed_at_ = *sent_at;
  if (state_ == State::kRunning && now >= stopping_until_) judge_service(now);
  return maybe_move(answer.lock, now);
}

// A change is reported at once, because a switchover waits for it.
void Claimant::judge_service(Deadline now) {
  const codec::RunReport::Service before = service_.report().service;
  service_.judge(now);
  if (service_.report().service != before) next_request_at_ = now;
}

// True if the lock is not expected to change hands soon.
bool Claimant::is_idle(const codec::LockAnswer& answer, Deadline now) const {
  if (state_ > State::kRunning || now < stopping_until_ || !answer.is_ready) return false;

  const codec::LockView& lock = answer.lock;
  if (has_program() && service_.report().service == codec::RunReport::Service::kStarting) return false;
  return lock.is_running && !lock.is_program_stopping() && lock.takeover_ms >= kMinIdleTakeoverMs;
}

Claimant::Action Claimant::maybe_move(const codec::LockView& lock, Deadline now) {
  const bool is_unhealthy = service_.must_replace();
  const bool is_automatic = is_unhealthy || should_yield(lock, now);
  if (!lock.is_switching && !is_automatic) return Action::kNone;

  claim_.successor = lock.successor;
  comes_last_ = true;
  has_failed_ |= is_unhealthy;
  if (lock.is_forced) return handle(Event::kOverdue, now);

  // A program is not checked while it stops, so it could hang then.
  if ((is_automatic || service_.report().has_health_check) && !stop_timeout_)
    overdue_at_ = std::min(overdue_at_, now + kAutomaticStopTimeout);
  return handle(is_unhealthy ? Event::kUnhealthy : Event::kSwitchover, now);
}

// A node with a full or hung disk still renews. Without a successor, the program is better left running.
bool Claimant::should_yield(const codec::LockView& lock, Deadline now) const {
  return now - ready_at_ >= std::chrono::milliseconds(claim_.takeover_ms) && lock.ready_waiters() > 0;
}

// The leader counts a waiter's claim as a renewal only if the node was ready.
Claimant::Action Claimant::handle_grant(const codec::LockAnswer& answer, Deadline sent_at, Deadline now) {
  const codec::Fence& holder = answer.lock.fence;
  if (holder.claim != claim_.fence.claim || !answer.is_ready) return Action::kNone;
  if (answer.applied_index < holder.epoch) return Action::kNone;

  confirmed_at_ = sent_at;
  if (now >= stop_at()) return Action::kNone;

  claim_.fence = holder;
  next_request_at_ = now;  // tells the cluster that the program runs
  return handle(Event::kGranted, now);
}

Deadline Claimant::next_deadline() const {
  Deadline next = sends_requests() ? next_request_at_ : Deadline::max();
  if (renews()) next = std::min({next, stop_at(), overdue_at_});
  if (state_ == State::kExpiring) next = std::min({next, kill_at(), overdue_at_});
  if (state_ == State::kReleasing) next = std::min(next, gives_up_at_);
  return next;
}

// A renewal may take longer, because a busy cluster must not cost the program its lock.
std::chrono::milliseconds Claimant::request_timeout() const {
  if (!renews()) return kShortRequestTimeout;
  return std::clamp(std::chrono::milliseconds(claim_.takeover_ms / 3), kShortRequestTimeout, kReleaseTime);
}

}  // namespace dqlite::launcher
