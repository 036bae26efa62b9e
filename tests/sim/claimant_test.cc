// The launcher's side of a lock, without a cluster: its table and its timing.
#include "extension/programs/run/single/claimant.h"

#include <CppUTest/TestHarness.h>

#include <map>
#include <vector>

namespace dqlite::launcher {

TEST_GROUP(Claimant) {
  using State = Claimant::State;
  using Event = Claimant::Event;
  using Action = Claimant::Action;
  using Request = codec::LockRequest;

  static constexpr codec::Fence kFence{20, 7};
  Claimant claimant{{.name = "app", .fence = {0, kFence.claim}, .takeover_ms = 10000}, at(0)};

  static Deadline at(int milliseconds) {
    return Deadline(std::chrono::hours(1) + std::chrono::milliseconds(milliseconds));
  }
  static codec::LockAnswer held_by(codec::Fence holder) {
    return {.lock = {"app", holder}, .is_ready = true, .applied_index = holder.epoch};
  }
  Request take(int now) {
    const std::optional<Request> request = claimant.take_request(at(now));
    CHECK(request.has_value());
    return request.value_or(Request());
  }
  Action exchange(int sent, const codec::LockAnswer& answer, int received) {
    take(sent);
    return claimant.handle_answer(answer, at(received));
  }
  // Renews each second with `answer`. Returns the seconds from SIGTERM to SIGKILL, or -1 if there is no limit.
  static int seconds_to_kill(const codec::LockAnswer& answer,
                             std::optional<std::chrono::seconds> stop_timeout) {
    Claimant holder({.name = "app", .fence = {0, kFence.claim}, .takeover_ms = 10000}, at(0), stop_timeout);
    int terminated = 0;
    for (int second = 0; second < 200; second++) {
      const Deadline now = at(second * 1000);
      if (holder.advance(now) == Action::kKillProgram) return second - terminated;

      CHECK(holder.take_request(now).has_value());
      if (holder.handle_answer(second == 0 ? held_by(kFence) : answer, now) == Action::kTerminateProgram)
        terminated = second;
    }
    return -1;
  }
  void start_program() {
    CHECK(exchange(0, held_by(kFence), 0) == Action::kStartProgram);
  }
};

TEST(Claimant, table_has_exactly_these_rows) {
  const std::map<std::pair<State, Event>, Claimant::Transition> rows = {
      {{State::kWaiting, Event::kGranted}, {State::kRunning, Action::kStartProgram}},
      {{State::kWaiting, Event::kWithdrawn}, {State::kReleasing}},
      {{State::kRunning, Event::kSwitchover}, {State::kSwitching, Action::kTerminateProgram}},
      {{State::kRunning, Event::kUnhealthy}, {State::kSwitching, Action::kTerminateProgram}},
      {{State::kRunning, Event::kExpiring}, {State::kExpiring, Action::kTerminateProgram}},
      {{State::kRunning, Event::kLost}, {State::kKilled, Action::kKillProgram}},
      {{State::kRunning, Event::kOverdue}, {State::kKilled, Action::kKillProgram}},
      {{State::kRunning, Event::kProgramEnded}, {State::kReleasing}},
      {{State::kSwitching, Event::kExpiring}, {State::kExpiring}},
      {{State::kSwitching, Event::kLost}, {State::kKilled, Action::kKillProgram}},
      {{State::kSwitching, Event::kOverdue}, {State::kKilled, Action::kKillProgram}},
      {{State::kSwitching, Event::kProgramEnded}, {State::kReleasing}},
      {{State::kExpiring, Event::kLost}, {State::kKilled, Action::kKillProgram}},
      {{State::kExpiring, Event::kOverdue}, {State::kKilled, Action::kKillProgram}},
      {{State::kExpiring, Event::kProgramEnded}, {State::kReleasing}},
      {{State::kKilled, Event::kProgramEnded}, {State::kReleasing}},
      {{State::kReleasing, Event::kReleased}, {State::kDone}},
  };

  for (int from = 0; from <= static_cast<int>(State::kDone); from++) {
    for (int by = 0; by <= static_cast<int>(Event::kUnhealthy); by++) {
      const auto state = static_cast<State>(from);
      const auto event = static_cast<Event>(by);
      const auto row = rows.find({state, event});
      const Claimant::Transition expected = row == rows.end() ? Claimant::Transition{state} : row->second;
      const std::string cell = "state " + std::to_string(from) + ", event " + std::to_string(by);
      CHECK_TEXT(Claimant::transition(state, event) == expected, cell.c_str());
    }
  }
}

TEST(Claimant, after_a_kill_the_files_are_stored_only_if_the_lock_is_still_held) {
  start_program();
  Claimant cut_off = claimant;
  CHECK(cut_off.advance(at(10000)) == Action::kKillProgram);
  CHECK_FALSE(cut_off.may_store(at(10000)));

  codec::LockAnswer forced = held_by(kFence);
  forced.lock.is_switching = forced.lock.is_forced = true;
  CHECK(exchange(1000, forced, 1000) == Action::kKillProgram);
  CHECK(claimant.may_store(at(2000)));
  CHECK_FALSE(claimant.may_store(at(11000)));
}

TEST(Claimant, a_restart_does_not_put_its_machine_last) {
  start_program();
  CHECK(claimant.restart(at(100)) == Action::kTerminateProgram);
  CHECK(claimant.restart(at(200)) == Action::kNone);
  claimant.program_exited(true, at(300));
  claimant.program_ended(at(300));
  CHECK(claimant.has_ended_program());
  CHECK_FALSE(take(300).comes_last);
}

TEST(Claimant, claims_are_spaced_and_one_is_open_at_a_time) {
  CHECK(exchange(0, held_by({10, 8}), 5) == Action::kNone);
  CHECK(claimant.next_deadline() == at(200));
  CHECK_FALSE(claimant.take_request(at(199)).has_value());

  const Request claim = take(200);
  CHECK(claim.action == Request::Action::kClaim);
  CHECK_FALSE(claim.fence.is_set());
  LONGS_EQUAL(200, claim.waited_ms);
  CHECK(claimant.next_deadline() == Deadline::max());
  CHECK_FALSE(claimant.take_request(at(900)).has_value());
}

TEST(Claimant, claims_are_rarer_only_while_the_program_runs_undisturbed) {
  codec::LockAnswer idle = held_by({10, 8});
  idle.lock.is_running = true;
  idle.lock.takeover_ms = 10000;
  exchange(0, idle, 5);
  CHECK(claimant.next_deadline() == at(500));

  std::vector<codec::LockAnswer> others(6, idle);
  others[0].status = {Code::kNoQuorum, "no leader"};
  others[1].is_ready = false;
  others[2].lock.is_running = false;
  others[3].lock.is_stopping = true;
  others[4].lock.is_switching = true;
  others[5].lock.takeover_ms = 2000;
  int now = 500;
  for (const codec::LockAnswer& answer : others) {
    exchange(now, answer, now + 5);
    now += 200;
    CHECK(claimant.next_deadline() == at(now));
  }
}

TEST(Claimant, a_late_idle_answer_does_not_delay_the_report_of_a_stop) {
  codec::LockAnswer idle = held_by(kFence);
  idle.lock.is_running = true;
  idle.lock.takeover_ms = 10000;
  start_program();
  take(0);
  claimant.program_stopping(at(2));
  claimant.handle_answer(idle, at(5));
  CHECK_TRUE(take(5).is_stopping);
}

TEST(Claimant, start_needs_a_confirmed_applied_grant_on_a_ready_node) {
  codec::LockAnswer unconfirmed = held_by(kFence);
  unconfirmed.status = {Code::kNoQuorum, "no leader"};
  codec::LockAnswer unready = held_by(kFence);
  unready.is_ready = false;
  codec::LockAnswer unapplied = held_by(kFence);
  unapplied.applied_index--;

  int now = 0;
  for (const codec::LockAnswer& answer : {held_by({}), unconfirmed, unready, unapplied}) {
    CHECK(exchange(now, answer, now) == Action::kNone);
    now += 200;
  }
  CHECK(claimant.handle_answer(held_by(kFence), at(now)) == Action::kNone);  // no request is open

  CHECK(exchange(now, held_by(kFence), now) == Action::kStartProgram);
  CHECK(claimant.fence() == kFence);
  CHECK(take(now).fence == kFence);
}

TEST(Claimant, stale_grant_starts_nothing) {
  CHECK(exchange(0, held_by(kFence), 8000) == Action::kNone);
  CHECK(exchange(8000, held_by(kFence), 15999) == Action::kStartProgram);
  CHECK(claimant.advance(at(16000)) == Action::kTerminateProgram);
}

TEST(Claimant, period_counts_from_the_sending_of_a_renewal) {
  start_program();
  CHECK(exchange(1000, held_by(kFence), 4000) == Action::kNone);
  CHECK(exchange(4000, {Status(Code::kNoQuorum, "no leader")}, 7000) == Action::kNone);
  take(7000);

  CHECK(claimant.next_deadline() == at(9000));
  CHECK(claimant.advance(at(8999)) == Action::kNone);
  CHECK_FALSE(claimant.has_ended_program());
  CHECK(claimant.advance(at(9000)) == Action::kTerminateProgram);
  CHECK(claimant.has_ended_program());

  CHECK(claimant.next_deadline() == at(10000));
  CHECK(claimant.advance(at(9999)) == Action::kNone);
  CHECK(claimant.advance(at(10000)) == Action::kKillProgram);
  CHECK(claimant.next_deadline() == Deadline::max());
  CHECK(claimant.has_lost_contact());
}

TEST(Claimant, confirmation_after_sigterm_does_not_delay_the_kill) {
  start_program();
  take(7900);
  CHECK(claimant.advance(at(8000)) == Action::kTerminateProgram);
  CHECK(claimant.handle_answer(held_by(kFence), at(8100)) == Action::kNone);

  CHECK_FALSE(claimant.take_request(at(8500)).has_value());
  CHECK(claimant.advance(at(9000)) == Action::kKillProgram);
}

TEST(Claimant, program_is_killed_at_once_after_a_long_pause) {
  start_program();
  CHECK(claimant.advance(at(60000)) == Action::kKillProgram);
  CHECK_FALSE(claimant.has_lost_contact());
}

TEST(Claimant, second_grant_to_the_same_claim_is_a_loss) {
  start_program();
  CHECK(exchange(200, held_by({30, kFence.claim}), 200) == Action::kKillProgram);
  CHECK(claimant.fence() == kFence);
}

TEST(Claimant, switchover_renews_until_the_program_has_ended) {
  start_program();
  codec::LockAnswer switching = held_by(kFence);
  switching.lock.is_switching = true;
  switching.lock.successor = 5;
  CHECK(exchange(200, switching, 200) == Action::kTerminateProgram);
  CHECK(exchange(7000, switching, 7000) == Action::kNone);
  CHECK(exchange(14000, held_by(kFence), 14000) == Action::kNone);  // from a new leader
  CHECK(claimant.advance(at(21000)) == Action::kNone);

  claimant.program_ended(at(21000));
  const Request release = take(21000);
  CHECK(release.action == Request::Action::kRelease);
  CHECK(release.fence == kFence);
  LONGS_EQUAL(5, release.successor);
}

TEST(Claimant, unready_node_yields_after_a_period_and_only_to_a_ready_waiter) {
  start_program();
  codec::LockAnswer unready = held_by(kFence);
  unready.is_ready = false;
  unready.lock.waiters = {{.member = 2, .is_ready = true}};
  CHECK(exchange(5000, unready, 5000) == Action::kNone);
  CHECK(exchange(6000, held_by(kFence), 6000) == Action::kNone);
  CHECK(exchange(11000, unready, 11000) == Action::kNone);

  unready.lock.waiters[0].is_ready = false;
  CHECK(exchange(16000, unready, 16000) == Action::kNone);
  unready.lock.waiters[0].is_ready = true;
  CHECK(exchange(16200, unready, 16200) == Action::kTerminateProgram);
  CHECK(claimant.state() == State::kSwitching);
}

TEST(Claimant, stop_timeout_limits_every_move_and_only_an_automatic_move_has_a_default) {
  codec::LockAnswer ordered = held_by(kFence);
  ordered.lock.is_switching = true;
  codec::LockAnswer unready = held_by(kFence);
  unready.is_ready = false;
  unready.lock.waiters = {{.member = 2, .is_ready = true}};

  LONGS_EQUAL(-1, seconds_to_kill(ordered, {}));
  LONGS_EQUAL(30, seconds_to_kill(unready, {}));
  for (const int limit : {5, 90}) {
    LONGS_EQUAL(limit, seconds_to_kill(ordered, std::chrono::seconds(limit)));
    LONGS_EQUAL(limit, seconds_to_kill(unready, std::chrono::seconds(limit)));
    LONGS_EQUAL(-1, seconds_to_kill(held_by(kFence), std::chrono::seconds(limit)));
  }
}

TEST(Claimant, stop_is_reported_at_once_and_does_not_finish_a_job) {
  start_program();
  exchange(0, held_by(kFence), 0);
  claimant.program_stopping(at(10));
  CHECK(take(10).is_stopping);
  claimant.handle_answer(held_by(kFence), at(10));

  claimant.program_exited(true, at(20));
  claimant.program_ended(at(20));
  CHECK_FALSE(take(20).has_finished);
}

TEST(Claimant, exited_program_is_stopping_until_its_processes_have_ended) {
  start_program();
  claimant.program_exited(true, at(10));
  CHECK(take(10).is_stopping);
  claimant.handle_answer(held_by(kFence), at(10));

  claimant.program_ended(at(20));
  CHECK(take(20).has_finished);
}

TEST(Claimant, program_that_survives_another_stop_signal_counts_as_running_again) {
  start_program();
  claimant.program_may_stop(at(0));
  for (int ms = 0; ms < 30000; ms += 1000) {
    CHECK(take(ms).is_stopping);
    claimant.handle_answer(held_by(kFence), at(ms));
  }
  CHECK_FALSE(take(30000).is_stopping);
}

TEST(Claimant, crashed_program_comes_last_but_is_no_finished_job) {
  start_program();
  claimant.program_exited(false, at(10));
  claimant.program_ended(at(10));

  const auto release = take(10);
  CHECK(release.comes_last);
  CHECK_FALSE(release.has_finished);
}

TEST(Claimant, killed_program_is_released_only_after_its_end) {
  start_program();
  CHECK(exchange(200, held_by({}), 200) == Action::kKillProgram);
  claimant.withdraw(at(300));
  CHECK_FALSE(claimant.take_request(at(5000)).has_value());

  claimant.program_ended(at(5000));
  CHECK(take(5000).action == Request::Action::kRelease);
}

TEST(Claimant, answer_to_a_renewal_does_not_confirm_the_release) {
  start_program();
  take(200);
  claimant.program_ended(at(210));
  CHECK(claimant.handle_answer(held_by(kFence), at(220)) == Action::kNone);
  CHECK(claimant.state() == State::kReleasing);

  exchange(220, held_by({}), 230);
  CHECK(claimant.state() == State::kDone);
  CHECK_FALSE(claimant.has_ended_program());
  CHECK_FALSE(claimant.take_request(at(1000)).has_value());
}

TEST(Claimant, release_is_retried_for_three_seconds) {
  start_program();
  claimant.program_ended(at(100));
  exchange(100, {Status(Code::kNoQuorum, "no leader")}, 1100);
  CHECK(take(1100).action == Request::Action::kRelease);
  CHECK(claimant.next_deadline() == at(3100));

  claimant.advance(at(3099));
  CHECK(claimant.state() == State::kReleasing);
  claimant.advance(at(3100));
  CHECK(claimant.state() == State::kDone);
}

TEST(Claimant, grant_after_a_withdrawal_starts_nothing) {
  take(0);
  claimant.withdraw(at(10));
  CHECK(claimant.handle_answer(held_by(kFence), at(20)) == Action::kNone);

  CHECK(take(20).action == Request::Action::kRelease);
  CHECK(claimant.next_deadline() == at(510));
}

TEST(Claimant, renewal_has_a_longer_timeout_than_a_claim) {
  LONGS_EQUAL(1000, claimant.request_timeout().count());
  start_program();
  LONGS_EQUAL(3000, claimant.request_timeout().count());
}

}  // namespace dqlite::launcher
