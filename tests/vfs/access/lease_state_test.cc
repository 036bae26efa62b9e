// The pure state machine, in virtual time.

#include "vfs/access/lease_state.h"

#include <CppUTest/TestHarness.h>

#include <array>
#include <functional>

using namespace dqlite;
using namespace dqlite::vfs;

namespace {

struct LeaseInVirtualTime {
  using Link = LeaseState::LinkAction;
  static constexpr std::chrono::seconds kIdleTimeout{3};
  static constexpr std::chrono::milliseconds kMoment{1};
  static constexpr std::chrono::microseconds kHeld{80000};
  static constexpr TipDigest kTip{11, 2};
  static constexpr TipDigest kNextTip{12, 2};

  Checks checks;
  LeaseState lease{kLockTimings, checks, kIdleTimeout};
  Deadline now = Deadline() + std::chrono::hours(1);

  void grant() {
    lease.handle_grant({.lease = 7,
                        .takes_proposals = 1,
                        .tip_checksum = kTip.checksum,
                        .tip_page_count = kTip.page_count,
                        .held_us = kHeld.count()},
                       now);
  }
  void begin_round() {
    const auto tip = lease.unadopted_tip();
    const LeaseState::Grant other;
    lease.begin_round(tip != nullptr ? *tip : other, 3);
  }
  void put_into(LeasePhase phase) {
    if (phase >= LeasePhase::kConnecting) lease.begin_wait(now, now);
    if (phase >= LeasePhase::kRequested) lease.handle_request(now, now);
    if (phase >= LeasePhase::kGranted) grant();
    lease.end_wait(now);
    if (phase >= LeasePhase::kInRound) begin_round();
    CHECK_TRUE(lease.phase() == phase);
  }
  LeaseState::Output pass(Clock::duration time, bool has_writer) {
    return lease.tick(has_writer, now += time);
  }
  void check_ends_after(Clock::duration time, bool has_writer, Link action = Link::kRelease) {
    CHECK_TRUE(pass(time - kMoment, has_writer).link == Link::kKeep);
    CHECK_TRUE(pass(kMoment, has_writer).link == action);
  }
};

struct LeaseStateFixture : Utest, LeaseInVirtualTime {
  void teardown() override { CHECK_FALSE(checks.has_failed()); }
};

}  // namespace

TEST_GROUP(LeaseStateTable){};

TEST(LeaseStateTable, every_cell_is_as_in_the_header) {
  using enum LeasePhase;
  using World = LeaseInVirtualTime;
  struct Row {
    std::array<std::optional<LeasePhase>, 5> cells;  // nothing: a check fails
    std::function<void(World&)> event;
  };
  constexpr std::nullopt_t kBug = std::nullopt;
  const std::vector<Row> rows = {
      {{kConnecting, kConnecting, kRequested, kGranted, kInRound},
       [](World& w) { w.lease.begin_wait(w.now, w.now); }},
      {{kBug, kRequested, kBug, kBug, kBug}, [](World& w) { w.lease.handle_request(w.now, w.now); }},
      {{kBug, kBug, kRequested, kBug, kBug}, [](World& w) { w.lease.handle_waiting(w.now); }},
      {{kBug, kBug, kGranted, kBug, kBug}, [](World& w) { w.grant(); }},
      {{kIdle, kConnecting, kConnecting, kConnecting, kConnecting},
       [](World& w) { w.lease.handle_link_lost(); }},
      {{kIdle, kConnecting, kRequested, kInRound, kInRound}, [](World& w) { w.begin_round(); }},
      {{kBug, kBug, kBug, kBug, kInRound}, [](World& w) { (void)w.lease.propose({}, true, w.now); }},
      {{kBug, kBug, kBug, kBug, kIdle}, [](World& w) { (void)w.lease.propose({}, false, w.now); }},
      {{kIdle, kIdle, kIdle, kIdle, kInRound}, [](World& w) { (void)w.lease.pass_on(true, w.now); }},
      {{kIdle, kIdle, kIdle, kIdle, kIdle}, [](World& w) { (void)w.lease.pass_on(false, w.now); }},
      {{kIdle, kIdle, kIdle, kIdle, kIdle}, [](World& w) { w.pass(kLockTimings.lease_linger, false); }},
      {{kIdle, kConnecting, kRequested, kIdle, kIdle}, [](World& w) { w.pass(World::kIdleTimeout, true); }},
      {{kIdle, kIdle, kIdle, kIdle, kIdle}, [](World& w) { w.lease.end(); }}};
  for (size_t row = 0; row < rows.size(); row++) {
    for (size_t column = 0; column < rows[row].cells.size(); column++) {
      World world;
      world.put_into(static_cast<LeasePhase>(column));
      rows[row].event(world);
      const LeasePhase phase = world.lease.phase();
      const std::string cell = "row " + std::to_string(row) + ", column " + std::to_string(column);
      CHECK_TEXT(rows[row].cells[column] == (world.checks.has_failed() ? kBug : std::optional(phase)),
                 cell.c_str());
      CHECK_EQUAL_TEXT(world.checks.has_failed(), Checks::take_process_failure() != nullptr, cell.c_str());
      LONGS_EQUAL_TEXT(phase >= kGranted ? 7 : 0, world.lease.grant().lease, cell.c_str());
      CHECK_EQUAL_TEXT(phase >= kGranted, world.lease.holds(world.lease.tip(), world.now), cell.c_str());
    }
  }
}

TEST_GROUP_BASE(LeaseState, LeaseStateFixture){};

TEST(LeaseState, only_a_new_request_is_awaited_beyond_its_deadline) {
  CHECK_TRUE(lease.begin_wait(now, now) == now + kLockTimings.first_reply);
  lease.end_wait(now += kLockTimings.first_reply);
  CHECK_TRUE(lease.begin_wait(now, now) == now);
}

TEST(LeaseState, G57_a_request_that_nobody_wants_keeps_its_place_and_then_closes_its_link) {
  put_into(LeasePhase::kRequested);
  check_ends_after(kLockTimings.lease_linger, false, Link::kClose);
}

TEST(LeaseState, G23_a_grant_that_nobody_wants_is_released_at_once) {
  put_into(LeasePhase::kGranted);
  CHECK_TRUE(pass({}, true).link == Link::kKeep);
  CHECK_TRUE(pass({}, false).link == Link::kRelease);
}

TEST(LeaseState, the_next_local_writer_does_not_keep_the_lease_of_a_finished_transaction) {
  put_into(LeasePhase::kGranted);
  lease.claim();
  lease.finish(now);
  check_ends_after(kLockTimings.lease_linger, true);
}

TEST(LeaseState, a_heartbeat_reports_activity_once_and_restarts_the_idle_timeout) {
  put_into(LeasePhase::kGranted);
  lease.claim();
  CHECK_FALSE(pass(kLockTimings.heartbeat - kMoment, false).heartbeat.has_value());
  LONGS_EQUAL(0, pass(kMoment, false).heartbeat.value().was_called);
  lease.touch();
  LONGS_EQUAL(1, pass(kIdleTimeout, false).heartbeat.value().was_called);
  check_ends_after(kIdleTimeout, false);
}

TEST(LeaseState, the_transaction_of_a_guest_is_announced_once_and_has_two_more_heartbeats) {
  put_into(LeasePhase::kGranted);
  LONGS_EQUAL(1, lease.pass_to_guest().heartbeat.value().is_for_guest);
  CHECK_FALSE(lease.pass_to_guest().heartbeat.has_value());
  lease.set_idle_timeout(100);
  check_ends_after(100 * kMoment + 2 * kLockTimings.heartbeat, true);
}

TEST(LeaseState, the_next_transaction_of_a_round_has_the_default_idle_timeout) {
  put_into(LeasePhase::kInRound);
  lease.claim();
  lease.set_idle_timeout(100);
  CHECK_TRUE(lease.propose({}, true, now += 50 * kMoment).link == Link::kKeep);
  lease.unclaim(now);
  check_ends_after(kIdleTimeout, true);
}

TEST(LeaseState, a_round_serves_only_the_writers_that_waited_at_its_start) {
  put_into(LeasePhase::kInRound);
  for (const Link action : {Link::kKeep, Link::kKeep, Link::kRelease})
    CHECK_TRUE(lease.propose({}, true, now).link == action);
}

TEST(LeaseState, a_transaction_without_changes_uses_its_place_in_the_round_and_is_no_proposal) {
  put_into(LeasePhase::kInRound);
  CHECK_TRUE(lease.pass_on(true, now).link == Link::kKeep);
  CHECK_FALSE(lease.has_proposed());
  CHECK_TRUE(lease.propose({}, true, now).link == Link::kKeep);
  CHECK_TRUE(lease.pass_on(true, now).link == Link::kRelease);
}

TEST(LeaseState, A7_a_promise_counts_from_the_request_on_the_clock_that_runs_during_suspend) {
  const Deadline sent_at = now + std::chrono::hours(5);
  put_into(LeasePhase::kConnecting);
  lease.handle_request(sent_at, now);
  now += 30 * kMoment;
  grant();

  CHECK_TRUE(lease.holds(kTip, sent_at + kHeld - kMoment));
  CHECK_FALSE(lease.holds(kTip, sent_at + kHeld));
}

TEST(LeaseState, A7_a_grant_without_a_promise_is_never_certain) {
  put_into(LeasePhase::kRequested);
  lease.handle_grant({.lease = 7}, now);
  CHECK_FALSE(lease.holds({}, now));
}

TEST(LeaseState, A7_the_lock_is_certain_only_on_the_tip_of_the_last_proposal) {
  put_into(LeasePhase::kInRound);
  CHECK_FALSE(lease.holds(kNextTip, now));
  CHECK_FALSE(lease.holds({kTip.checksum, kTip.page_count + 1}, now));

  (void)lease.propose(kNextTip, true, now);
  (void)lease.pass_on(true, now);
  CHECK_TRUE(lease.holds(kNextTip, now));
  CHECK_FALSE(lease.holds(kTip, now));
}

TEST(LeaseState, proposals_are_remembered_beyond_a_lost_link_until_the_next_request) {
  put_into(LeasePhase::kInRound);
  (void)lease.propose({}, true, now);
  lease.handle_link_lost();
  CHECK_TRUE(lease.has_proposed());
  lease.handle_request(now, now);
  CHECK_FALSE(lease.has_proposed());
}

TEST(LeaseState, a_round_ends_at_its_time_limit) {
  put_into(LeasePhase::kInRound);
  CHECK_TRUE(lease.propose({}, true, now + kLockTimings.round_limit.load()).link == Link::kRelease);
}

TEST(LeaseState, a_transaction_without_changes_ends_a_round_at_its_time_limit) {
  put_into(LeasePhase::kInRound);
  CHECK_TRUE(lease.pass_on(true, now + kLockTimings.round_limit.load()).link == Link::kRelease);
}

TEST(LeaseState, the_tip_of_an_earlier_grant_begins_no_round) {
  put_into(LeasePhase::kGranted);
  const auto earlier = lease.unadopted_tip();
  lease.handle_link_lost();
  put_into(LeasePhase::kGranted);
  lease.begin_round(*earlier, 1);
  CHECK_TRUE(lease.phase() == LeasePhase::kGranted);
}

TEST(LeaseState, a_leader_that_takes_no_proposals_gives_no_tip) {
  put_into(LeasePhase::kRequested);
  lease.handle_grant({.lease = 7}, now);
  CHECK_TRUE(lease.unadopted_tip() == nullptr);
}

TEST(LeaseState, a_server_is_silent_until_its_next_report) {
  put_into(LeasePhase::kRequested);
  CHECK_FALSE(lease.is_server_silent(now));
  CHECK_TRUE(lease.is_server_silent(now += kLockTimings.server_silence));
  lease.handle_waiting(now);
  CHECK_FALSE(lease.is_server_silent(now));
}
