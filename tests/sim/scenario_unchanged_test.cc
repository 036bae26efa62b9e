// Write transactions without changes, which a read lease confirms (the shortcut). Each scenario removes one of its conditions,
// and the UnchangedChecker judges the result.
#include <memory>
#include <vector>

#include "tests/sim/read_scenario.h"
#include "tests/sim/sim_lease_client.h"

using dqlite::Code;

TEST_GROUP_BASE(SimUnchanged, ReadScenario) {
  using Writer = std::shared_ptr<SimLeaseClient>;
  using Kind = SimTransaction::Kind;

  void teardown() override {
    network.heal();
    cluster.run_for(2 * kSecond);
    cluster.world.unchanged.check_all_were_seen();
    ReadScenario::teardown();
  }
  void form_with_leases(int voters) {
    form(voters);
    for (SimHost* host : {leader, reader, other}) take_lease(host);
  }
  void form_with_shortcuts(int voters) {
    form_with_leases(voters);
    await_shortcuts();
  }
  // True if the lease of the host confirms the writes of the newest term that it knows.
  static bool confirms(SimHost * host) {
    return host->process()->reads().confirms(core_of(host).term());
  }
  void await_shortcuts() {
    step_until([this] { return confirms(leader) && confirms(reader) && confirms(other); });
  }
  uint64_t shortcuts() {
    return counters[Count::kShortcutsTaken];
  }

  static Writer begin_write(SimHost * host) {
    return SimLeaseClient::begin(*host, {});
  }
  static Writer begin_unchanged(SimHost * host, Micros think_time = 0) {
    return SimLeaseClient::begin(*host,
                                 {.kind = Kind::kUnchanged, .think_time = think_time, .is_active = true});
  }
  // Returns when the transaction has the write lock.
  Writer open_unchanged(SimHost * host, Micros think_time) {
    Writer opened = begin_unchanged(host, think_time);
    step_until([&opened] { return opened->has_run(); });
    return opened;
  }
  Code outcome_of(const Writer& writer) {
    step_until([&writer] { return writer->outcome().has_value(); });
    return writer->outcome().value();
  }
  void check_outcome(Code expected, const Writer& writer) {
    const Code outcome = outcome_of(writer);
    LONGS_EQUAL(static_cast<int>(expected), static_cast<int>(outcome));
  }

  // Unlike `transfer_to`, this needs no message to the present leader.
  void order_transfer_to(SimHost * host) {
    const auto transfer = [id = host->identity.node_id](Core& core) {
      core.transfer(id);
      return dqlite::Result<Index>(0);
    };
    CHECK(cluster.elected()->process()->change(transfer).is_ok());
    step_until([&] { return cluster.elected() == host; });
  }
  // `stale` has a lease of the previous term, and does not know of the new leader.
  void check_the_new_leader_waits_for(SimHost * stale) {
    const Writer writer = begin_write(cluster.elected());
    check_outcome(Code::kOk, begin_unchanged(stale));
    LONGS_EQUAL(1, shortcuts());
    CHECK_FALSE(writer->has_run());

    check_outcome(Code::kOk, writer);
    CHECK(outcome_of(SimLeaseClient::begin(*stale, {.kind = Kind::kUnchanged, .timeout = kSecond})) !=
          Code::kOk);
    LONGS_EQUAL(1, shortcuts());
  }
  void check_a_majority_confirms() {
    const uint64_t taken = shortcuts();
    for (SimHost* host : {leader, reader}) {
      CHECK(has_lease(host));
      check_outcome(Code::kOk, begin_unchanged(host));
    }
    LONGS_EQUAL(taken, shortcuts());
  }
  // Lets transactions end at many times before and after the end of their promise, while another member waits for the lock.
  void check_promises(Micros queued_for, Micros step) {
    add_a_fast_leader_and_slow_followers();
    form_with_shortcuts(3);
    LONGS_EQUAL(1, leader->number());

    for (Micros think_time = step; think_time <= 32 * step; think_time += step) {
      SimLeaseClient::begin(*leader, {.kind = Kind::kRollback, .think_time = queued_for});
      const Writer unchanged = open_unchanged(reader, think_time);
      leader->process()->lease_server().break_links();

      check_outcome(Code::kOk, begin_write(other));
      outcome_of(unchanged);
    }
    CHECK(shortcuts() > 0 && counters[Count::kShortcutsRefused] > 0);
    LONGS_EQUAL(32, counters[Count::kPromisesKept]);
  }
};

// --- a healthy cluster ---

TEST(SimUnchanged, no_member_asks_a_majority) {
  form_with_shortcuts(3);
  for (SimHost* host : {leader, reader, other}) {
    check_outcome(Code::kOk, begin_write(leader));
    check_outcome(Code::kOk, begin_unchanged(host));
  }

  LONGS_EQUAL(3, shortcuts());
  LONGS_EQUAL(0, counters[Count::kReadsConfirmed]);
  LONGS_EQUAL(0, counters[Count::kPromisesKept]);
}

TEST(SimUnchanged, the_round_of_a_follower_continues) {
  form_with_shortcuts(3);
  const std::vector<Writer> round{begin_write(reader), begin_unchanged(reader), begin_write(reader),
                                  begin_unchanged(reader)};
  for (const Writer& writer : round) check_outcome(Code::kOk, writer);

  LONGS_EQUAL(2, shortcuts());
  LONGS_EQUAL(1, counters[Count::kRoundsContinued]);
  LONGS_EQUAL(1, counters[Count::kRoundsOfSeveral]);
}

// --- a new leader waits for older leases ---

TEST(SimUnchanged, A7_a_leader_that_is_elected_early_waits_for_the_deposed_one) {
  form_with_shortcuts(3);
  cluster.isolate(*leader);
  elect_while_the_leader_has_its_lease({reader, other});

  check_the_new_leader_waits_for(leader);
}

TEST(SimUnchanged, A7_a_leader_that_is_elected_early_waits_for_a_follower_of_the_deposed_one) {
  form_with_shortcuts(5);
  elect_while_the_leader_has_its_lease(cut_off_leader_and_reader());

  check_the_new_leader_waits_for(reader);
}

TEST(SimUnchanged, A7_a_transfer_waits_for_a_leader_that_does_not_hear_its_successor) {
  form_with_shortcuts(3);
  for (const SimHost* host : {reader, other}) network.cut_one_way(host->number(), leader->number());
  order_transfer_to(other);

  check_the_new_leader_waits_for(leader);
}

// The new leader has been allowed to write before, in an earlier term.
TEST(SimUnchanged, A7_a_transfer_waits_for_a_follower_that_is_cut_off_with_the_lock) {
  form_with_shortcuts(3);
  order_transfer_to(other);
  await_shortcuts();

  const Writer unchanged = open_unchanged(reader, 60 * kMillisecond);
  cluster.isolate(*reader);
  order_transfer_to(leader);
  const Writer writer = begin_write(leader);

  check_outcome(Code::kOk, unchanged);
  LONGS_EQUAL(1, shortcuts());
  CHECK_FALSE(writer->has_run());
  check_outcome(Code::kOk, writer);
}

TEST(SimUnchanged, A7_a_lease_of_the_new_leader_confirms_no_lock_of_the_old_one) {
  form_with_shortcuts(3);
  const Writer unchanged = open_unchanged(reader, 70 * kMillisecond);
  order_transfer_to(other);
  check_outcome(Code::kOk, begin_write(other));
  await_shortcuts();
  LONGS_EQUAL(0, counters[Count::kShortcutsRefused]);  // the transaction is still open

  check_outcome(Code::kNotCommitted, unchanged);
}

// --- a possible leader lacks that rule ---

TEST(SimUnchanged, A7_a_voter_of_the_previous_release_turns_the_shortcut_off) {
  for (const bool is_older : {false, true, false}) {
    cluster.plan.is_older_version = is_older;
    cluster.add_host();
  }
  form_with_leases(3);
  CHECK(other->runs_previous_release());
  check_a_majority_confirms();

  cluster.isolate(*reader);
  order_transfer_to(other);
  check_outcome(Code::kOk, begin_write(other));
  CHECK(has_lease(reader));
}

TEST(SimUnchanged, A7_a_standby_of_the_previous_release_turns_the_shortcut_off_while_it_answers) {
  form_with_shortcuts(3);
  cluster.plan.is_older_version = cluster.options.replica.is_standby = true;
  SimHost& standby = cluster.add_host();
  step_until([&standby] { return standby.is_member(); });
  cluster.run_for(kSecond);
  check_a_majority_confirms();

  standby.end(SimHost::End::kKill, false);
  await_shortcuts();
}

TEST(SimUnchanged, A7_a_silent_voter_turns_the_shortcut_off) {
  form_with_shortcuts(3);
  other->end(SimHost::End::kKill, false);
  cluster.run_for(kLeaseTime);
  check_a_majority_confirms();

  CHECK(other->start());
  await_shortcuts();
}

// --- the lock is certainly held ---

TEST(SimUnchanged, A7_a_promised_lock_outlasts_a_link_that_breaks_only_on_the_leaders_side) {
  check_promises(0, 4 * kMillisecond);
}

TEST(SimUnchanged, A7_the_promise_covers_the_drift_of_the_clocks_during_a_long_wait) {
  check_promises(kSecond, 16 * kMillisecond);
}

// The leader commits the first proposal, but the follower cannot store its entry. The second proposal would undo the first, and is lost.
// So the follower's content after the timeout equals what it takes for the leader's tip.
TEST(SimUnchanged, A7_a_proposal_that_times_out_within_a_round_ends_the_promise) {
  form_with_shortcuts(3);
  const Writer writer = SimLeaseClient::begin(*reader, {.timeout = 20 * kMillisecond});
  writer->before_commit = [this] { reader->hang_disk(200 * kMillisecond); };
  SimLeaseClient::begin(*reader, {.step = kContents - 1})->before_commit = [this] {
    network.cut_one_way(reader->number(), leader->number());
    cluster.world.timeline.after(1, [this] { network.heal(); });
  };
  const Writer before_the_timeout = begin_unchanged(reader, 40 * kMillisecond);
  const Writer after_the_timeout = begin_unchanged(reader);

  check_outcome(Code::kUnknown, writer);
  check_outcome(Code::kNotCommitted, before_the_timeout);
  outcome_of(after_the_timeout);
  LONGS_EQUAL(0, counters[Count::kRoundsContinued]);
}

// The proposal is on the leader's tip when the round begins, and is committed only after its timeout.
TEST(SimUnchanged, A7_a_proposal_of_an_earlier_lease_that_times_out_within_a_round_is_not_missed) {
  form_with_shortcuts(3);
  for (SimHost* host : {reader, other}) host->hang_disk(200 * kMillisecond);
  const Writer writer = SimLeaseClient::begin(*reader, {.timeout = 30 * kMillisecond});
  step_until([this] { return !reader->process()->database().is_drained(); });
  const Writer before_the_timeout = begin_unchanged(reader, 45 * kMillisecond);
  const Writer after_the_timeout = begin_unchanged(reader);

  check_outcome(Code::kUnknown, writer);
  check_outcome(Code::kNotCommitted, before_the_timeout);
  check_outcome(Code::kNotCommitted, after_the_timeout);
  LONGS_EQUAL(1, counters[Count::kRoundsContinued]);
  LONGS_EQUAL(1, counters[Count::kShortcutsRefused]);
  step_until([this] { return leader->process()->database().committed().checksum == 1; });
}

// --- what was read is committed and released ---

TEST(SimUnchanged, A7_the_shortcut_waits_until_what_it_has_read_is_committed) {
  form_with_shortcuts(3);
  for (SimHost* host : {reader, other}) host->hang_disk(200 * kMillisecond);
  begin_write(leader);
  const std::vector<Writer> unchanged{begin_unchanged(leader), begin_unchanged(reader)};

  cluster.run_for(100 * kMillisecond);
  LONGS_EQUAL(2, shortcuts());
  for (const Writer& each : unchanged) CHECK_FALSE(each->outcome().has_value());
  for (const Writer& each : unchanged) check_outcome(Code::kOk, each);
}

TEST(SimUnchanged, A7_the_shortcut_fails_if_what_it_has_read_is_lost) {
  form_with_shortcuts(3);
  cluster.isolate(*leader);
  begin_write(leader);

  check_outcome(Code::kNotCommitted, begin_unchanged(leader));
  LONGS_EQUAL(1, shortcuts());
}

TEST(SimUnchanged, the_shortcut_waits_until_what_it_has_read_is_released) {
  form_with_shortcuts(3);
  cluster.isolate(*other);
  check_outcome(Code::kOk, begin_write(leader));
  const std::vector<Writer> unchanged{begin_unchanged(leader), begin_unchanged(reader)};

  step_until(
      [&unchanged] { return unchanged[0]->outcome().has_value() || unchanged[1]->outcome().has_value(); });
  CHECK_FALSE(has_lease(other));
  for (const Writer& each : unchanged) check_outcome(Code::kOk, each);
  LONGS_EQUAL(2, shortcuts());
}

// --- the checker ---

TEST_GROUP(SimUnchangedChecker) {
  Timeline timeline;
  Trace trace{timeline};
  InvariantChecker checker{trace};
  UnchangedChecker unchanged{checker, timeline};

  void apply(Index index, Micros sent_at, uint64_t content) {
    unchanged.proposed(index, sent_at);
    unchanged.applied(index,
                      {.id = index, .stream = kLeasedStream, .base = {}, .update = {.after = content}});
  }
  // A transaction begins at 20, reads the first content, and returns at 30.
  void return_with_the_first_content() {
    timeline.advance_to(30);
    unchanged.returned({.transaction = 100, .began_at = 20});
  }
  const char* violation() {
    unchanged.check_all_were_seen();
    return checker.violation().c_str();
  }
};

TEST(SimUnchangedChecker, a_missed_write_is_found_although_a_later_one_undoes_it) {
  return_with_the_first_content();
  apply(1, 10, 1);
  apply(2, 40, 0);
  STRCMP_CONTAINS("has missed entry 1", violation());
}

TEST(SimUnchangedChecker, writes_that_are_concurrent_or_undone_in_time_need_not_be_seen) {
  return_with_the_first_content();
  apply(1, 10, 1);
  apply(2, 15, 0);
  apply(3, 25, 1);
  STRCMP_EQUAL("", violation());
}

TEST(SimUnchangedChecker, a_read_of_an_uncommitted_write_is_found) {
  unchanged.returned({.content = 1, .index = 1});
  STRCMP_CONTAINS("is not committed", violation());
}

TEST(SimUnchangedChecker, a_leader_that_writes_beside_an_older_lease_is_found) {
  unchanged.note_lease(1, 7, kSecond);
  unchanged.granted(7, UnchangedChecker::kLeadersOwn);
  STRCMP_EQUAL("", violation());

  unchanged.granted(8, UnchangedChecker::kLeadersOwn);
  STRCMP_CONTAINS("term 8 may write", violation());
}

TEST(SimUnchangedChecker, a_shortcut_without_the_lock_is_found) {
  unchanged.granted(7, 1);
  unchanged.granted(7, 2);
  unchanged.check_holder(1, 7, 1);
  STRCMP_CONTAINS("has passed to another writer", violation());
}
