// Who writes under a follower's lease, in which order, and what ends the lease.

#include "tests/vfs/sharing/rounds.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP_BASE(FollowerRound, Rounds){
    // Runs `text` between two ordinary writers, and checks how many proposals and how many COMMITs with pages were sent.
    void check_in_the_middle(const std::string& text, int proposals, int commits){
        begin_round({append_digit(1), "BEGIN;" + append_digit(2) + text + "; COMMIT", append_digit(3)});
check_codes({SQLITE_OK, SQLITE_OK, SQLITE_OK});
LONGS_EQUAL(1123, counter_on(host));
LONGS_EQUAL(proposals, follower.route.count(Kind::kProposal));
LONGS_EQUAL(commits, follower.route.count(Kind::kCommit));
writer(2).sql.check_integrity();
}

// The second of three writers reads the proposal of the first, and ends without a change. The third does not wait with it.
void check_waits_for_what_it_read(const std::string& ending, int code) {
  cluster.timings->lease_linger = kLongTime;
  host.replicator().pause();
  begin_round({"INSERT INTO t VALUES(21, 1, 0);", "BEGIN IMMEDIATE", append_digit(3)});
  LONGS_EQUAL(SQLITE_OK, writer(1).code.get());
  LONGS_EQUAL(21, writer(1).sql.number(kSumOfAll));
  writer(1).start(ending);
  eventually([&] { return proposals_on(host) == 2; });
  const bool has_waited = writer(1).keeps_waiting();
  host.replicator().resume();
  CHECK_TRUE(has_waited);
  check_codes({SQLITE_OK, code, SQLITE_OK});
  LONGS_EQUAL(13, counter_on(host));
}
}
;

TEST(FollowerRound, five_waiting_writers_share_one_lease_W1) {
  host.replicator().pause();
  begin_round(
      {append_digit(1), "BEGIN;" + append_digit(2), append_digit(3), append_digit(4), append_digit(5)});
  LONGS_EQUAL(SQLITE_OK, writer(1).code.get());
  writer(5).start(append_digit(6));
  await_waiting(follower, 4);
  rival.start(append_digit(9));
  await_waiting(host, 1);
  writer(1).start("COMMIT");
  // Nothing is committed yet, so no writer has waited for the one before it.
  eventually([&] { return proposals_on(host) == 7 && follower.route.count(Kind::kRelease) == 2; });
  LONGS_EQUAL(2, follower.route.count(Kind::kGrant));
  LONGS_EQUAL(6, follower.route.count(Kind::kProposal));
  LONGS_EQUAL(1, counter_on(follower));
  host.replicator().resume();
  check_codes({SQLITE_OK, SQLITE_OK, SQLITE_OK, SQLITE_OK, SQLITE_OK, SQLITE_OK});
  LONGS_EQUAL(SQLITE_OK, rival.code.get());
  LONGS_EQUAL(11234596, counter_on(follower));
  LONGS_EQUAL(0, follower.route.count(Kind::kCommit));
}

TEST(FollowerRound, a_large_transaction_is_sent_as_pages_and_keeps_its_place_W14) {
  check_in_the_middle("UPDATE t SET x = randomblob(30000)", 2, 1);
}

TEST(FollowerRound, a_change_of_the_schema_is_a_proposal_W14) {
  check_in_the_middle("CREATE INDEX by_v ON counter(v)", 3, 0);
}

TEST(FollowerRound, a_transaction_on_two_databases_is_sent_as_pages_and_keeps_its_place_W14) {
  writer(1).sql.attach("second");
  writer(1).sql.fill("second.s", 1);
  const int proposals = follower.route.count(Kind::kProposal);
  check_in_the_middle("UPDATE s SET v = 2", proposals + 2, follower.route.count(Kind::kCommit) + 1);
  LONGS_EQUAL(2, Session(host, "", "second.db").number("SELECT v FROM s"));
}

namespace {

// The pages use the link of the first database, and the proposal is on the link of the other one.
std::unique_ptr<Session> queue_pages_behind_proposal(Rounds& rounds, RoundWriter& both) {
  Session(rounds.host, "", "second.db").fill("s", 1);
  rounds.follower.replicator().wait_idle();
  auto sql = std::make_unique<Session>(*both.guest, "", "second.db");
  sql->attach("app");
  sql->run("BEGIN; UPDATE s SET v = 2");

  rounds.queue_round({append_digit(1)});
  both.code = sql->start(append_digit(2) + "COMMIT");
  Rounds::await_waiting(rounds.follower, 1);
  return sql;
}

}  // namespace

TEST(FollowerRound, pages_do_not_overtake_a_proposal_on_another_link_W14) {
  RoundWriter both(follower, true);
  const std::unique_ptr<Session> sql = queue_pages_behind_proposal(*this, both);
  follower.route.hold_next(Kind::kProposal);
  grant_lease();
  eventually([&] { return both.guest->route.count(Kind::kCommit) != 0; });
  const bool has_waited = both.keeps_waiting() && follower.route.count(Kind::kCommit) == 0;
  follower.route.release();
  LONGS_EQUAL(SQLITE_OK, both.code.get());
  CHECK_TRUE(has_waited);
  check_codes({SQLITE_OK});
  LONGS_EQUAL(112, counter_on(host));
}

TEST(FollowerRound, pages_keep_their_lease_if_the_leader_is_slow_to_finish_a_proposal_on_another_link) {
  RoundWriter both(follower, true);
  const std::unique_ptr<Session> sql = queue_pages_behind_proposal(*this, both);
  rival.start(append_digit(9));
  await_waiting(host, 2);

  std::promise<void> finish;
  host.replicator().after_proposal([finished = finish.get_future().share()] { finished.wait(); });
  grant_lease();
  eventually([&] { return follower.route.count(Kind::kCommit) != 0; });
  const bool has_waited = both.keeps_waiting();
  finish.set_value();

  LONGS_EQUAL(SQLITE_OK, both.code.get() | rival.code.get());
  CHECK_TRUE(has_waited);
  check_codes({SQLITE_OK});
  LONGS_EQUAL(1129, counter_on(host));
}

// A reservation of no length stands for a thread that is not scheduled for longer than its reservation.
TEST(FollowerRound, a_deferred_transaction_keeps_the_lock_between_its_grant_and_its_write) {
  LockTimings& timings = *cluster.timings;
  timings.deferred_reservation = timings.max_think_time = timings.overtaking = Clock::duration::zero();
  writer(0).sql.run("BEGIN");
  LONGS_EQUAL(20, writer(0).sql.number(kSumOfAll));

  begin_round({append_digit(1) + "COMMIT", append_digit(2)});
  check_codes({SQLITE_OK, SQLITE_OK});
  LONGS_EQUAL(112, counter_on(host));
}

TEST(FollowerRound, a_database_that_was_only_locked_is_released_before_the_commit_of_another) {
  cluster.timings->lease_linger = kLongTime;
  writer(0).sql.attach("second");
  writer(0).sql.fill("second.s", 1);
  writer(0).sql.run("BEGIN IMMEDIATE; UPDATE s SET v = 2");
  host.replicator().pause();
  writer(0).start("COMMIT");
  rival.start(append_digit(9));
  eventually([&] { return proposals_on(host) == 1; });
  host.replicator().resume();
  LONGS_EQUAL(SQLITE_OK, writer(0).code.get() | rival.code.get());
}

TEST(FollowerRound, A7_a_commit_without_changes_waits_for_what_it_read_and_for_the_leader_W14) {
  check_waits_for_what_it_read("COMMIT", SQLITE_OK);
  LONGS_EQUAL(1, host.replicator().confirmations());
}

TEST(FollowerRound, B15_a_rollback_waits_for_what_it_read_W14) {
  check_waits_for_what_it_read("ROLLBACK", SQLITE_OK);
}

TEST(FollowerRound, B15_a_constraint_fails_when_the_conflicting_row_is_committed_W14) {
  check_waits_for_what_it_read("INSERT OR ROLLBACK INTO t VALUES(21, 2, 0)", SQLITE_CONSTRAINT_PRIMARYKEY);
}

TEST(FollowerRound, B11_G54_a_schema_that_was_discarded_is_forgotten_although_the_next_has_its_number_W14) {
  follower.route.hold_next(Kind::kProposal);
  begin_round({"ALTER TABLE counter ADD lost DEFAULT 100", kRaise});
  eventually([&] { return follower.route.is_holding() && writer(1).guest->route.count(Kind::kGrant) != 0; });
  follower.route.close();
  rival.sql.run("ALTER TABLE counter ADD kept DEFAULT 5");
  follower.route.reopen();
  check_codes({codec::kNotCommitted});
  // The guest has lost its lease, and may have begun between the discard and the next commit.
  const int code = writer(1).code.get();
  LONGS_EQUAL(SQLITE_OK, code == codec::kNotCommitted ? writer(1).sql.attempt(kRaise) : code);
  for (RoundWriter& each : writers) STRCMP_EQUAL("1|2||5\n", each.sql.rows("SELECT * FROM counter").c_str());
}

TEST(FollowerRound, G21_two_followers_that_lock_in_opposite_order_do_not_deadlock_W15) {
  Session(host, "", "second.db").fill("s", 1);
  follower.replicator().wait_idle();
  Machine other(cluster);
  RoundWriter forward(follower, false);
  RoundWriter backward(other, false);
  RoundWriter behind_forward(follower, true);
  RoundWriter behind_backward(other, true);
  for (RoundWriter* each : {&forward, &backward, &behind_backward}) each->sql.attach("second");
  backward.sql.run("BEGIN; SELECT v FROM counter; UPDATE s SET v = 100");
  forward.sql.run("BEGIN;" + append_digit(1));
  behind_forward.start(append_digit(2));
  behind_backward.start("UPDATE s SET v = v + 1");
  await_waiting(follower, 1);
  await_waiting(other, 1, "second.db");
  forward.start("UPDATE s SET v = v + 1; COMMIT");
  await_waiting(host, 1, "second.db");
  const int code = backward.sql.attempt(kRaise);
  backward.sql.run("ROLLBACK");
  LONGS_EQUAL(SQLITE_BUSY, code);
  for (RoundWriter* each : {&forward, &behind_forward, &behind_backward})
    LONGS_EQUAL(SQLITE_OK, each->code.get());
  LONGS_EQUAL(112, counter_on(host));
  LONGS_EQUAL(3, Session(host, "", "second.db").number("SELECT v FROM s"));
}

TEST(FollowerRound, the_writers_behind_a_killed_guest_continue_W16) {
  host.replicator().pause();
  begin_round({append_digit(1), "BEGIN;" + append_digit(2), append_digit(3)});
  LONGS_EQUAL(SQLITE_OK, writer(1).code.get());
  writer(1).guest->route.close(Code::kPoisoned);
  eventually([&] { return proposals_on(host) == 2; });
  host.replicator().resume();
  writer(1).start("COMMIT");
  check_codes({SQLITE_OK, codec::kNotCommitted, SQLITE_OK});
  LONGS_EQUAL(113, counter_on(host));
}

TEST(FollowerRound, the_writers_behind_a_silent_guest_continue_W16) {
  cluster.timings->heartbeat = std::chrono::milliseconds(10);
  begin_round({append_digit(1), "BEGIN;" + append_digit(2)});
  check_codes({SQLITE_OK, SQLITE_OK});
  RoundWriter next(follower, false);
  next.start(append_digit(3));
  await_waiting(follower, 1);
  // The guest is silent for longer than this between two heartbeats.
  cluster.timings->lease_timeout = std::chrono::milliseconds(1);
  eventually([&] { return follower.write_lock().queue_size().owners == 0; });
  cluster.timings->lease_timeout = kLongTime;
  LONGS_EQUAL(SQLITE_OK, next.code.get());
  LONGS_EQUAL(codec::kNotCommitted, writer(1).sql.attempt("COMMIT"));
  LONGS_EQUAL(113, counter_on(host));
}

TEST(FollowerRound, the_leader_measures_each_transaction_and_not_the_round_W17) {
  begin_round({"BEGIN;" + append_digit(1), "BEGIN;" + append_digit(2)});
  check_codes({SQLITE_OK});
  eventually([&] { return host.write_lock().holder().held_for > std::chrono::milliseconds(5); });
  const Deadline before = Clock::now();
  writer(0).sql.run("COMMIT");
  const Clock::duration held_for = host.write_lock().holder().held_for;
  CHECK_TRUE(held_for <= Clock::now() - before);
  LONGS_EQUAL(SQLITE_OK, writer(1).code.get());
  writer(1).sql.run("COMMIT");
  LONGS_EQUAL(1, follower.route.count(Kind::kGrant));
}

TEST(FollowerRound, a_round_that_has_reached_its_limit_yields_to_transactions_that_read_first_W17) {
  Machine other(cluster);
  RoundWriter distant(other, false);
  begin_round({"BEGIN;" + append_digit(1), "UPDATE counter SET v = 100 * v + (SELECT sum(v) FROM t)"});
  check_codes({SQLITE_OK});
  rival.start("BEGIN; SELECT v FROM t WHERE id = 5; UPDATE t SET v = 2 WHERE id = 5; COMMIT");
  distant.start("BEGIN; SELECT v FROM t WHERE id = 15; UPDATE t SET v = 2 WHERE id = 15; COMMIT");
  await_waiting(host, 2);
  cluster.timings->round_limit = Clock::duration::zero();
  writer(0).start("COMMIT");
  check_codes({SQLITE_OK, SQLITE_OK});
  LONGS_EQUAL(SQLITE_OK, rival.code.get() | distant.code.get());
  LONGS_EQUAL(1122, counter_on(host));
}

TEST(FollowerRound, a_leadership_transfer_waits_for_the_whole_round_W17) {
  begin_round({"BEGIN;" + append_digit(1), append_digit(2), append_digit(3)});
  check_codes({SQLITE_OK});
  std::list<LeasedLock> locks;
  std::future<bool> is_held = std::async(
      std::launch::async, [&] { return host.lease_server().hold_write_locks(locks, far_deadline()); });
  await_waiting(host, 1);
  writer(0).start("COMMIT");
  CHECK_TRUE(is_held.get());
  LONGS_EQUAL(1123, counter_on(host));
  check_codes({SQLITE_OK, SQLITE_OK, SQLITE_OK});
}

// These connections do not wait in the queue, so the times are those of the product.
TEST_GROUP_BASE(FollowerHost, HostAndGuest) {
  Machine follower{cluster};
  Session sql{follower};

  // Returns the first result that is not SQLITE_BUSY.
  int raise() {
    int code = SQLITE_BUSY;
    for (const Deadline end = far_deadline(); (code & 0xff) == SQLITE_BUSY && Clock::now() < end;)
      code = sql.attempt(kRaise);
    return code;
  }

  void check_writes_beside_load() {
    Guest neighbour(follower);
    Session first(guest);
    Session second(neighbour);
    std::atomic<bool> is_ending{false};
    const auto load = [&](Session* other) {
      int code = SQLITE_OK;
      while (!is_ending && code == SQLITE_OK) code = other->attempt("UPDATE t SET v = v + 1 WHERE id = 1");
      return code;
    };
    std::future<int> on_leader = std::async(std::launch::async, load, &first);
    std::future<int> on_follower = std::async(std::launch::async, load, &second);
    eventually(
        [&] { return guest.route.count(Kind::kOutcome) != 0 && neighbour.route.count(Kind::kOutcome) != 0; });
    int codes = SQLITE_OK;
    for (int i = 0; i < 5; i++) codes |= raise();
    is_ending = true;
    LONGS_EQUAL(SQLITE_OK, codes | on_leader.get() | on_follower.get());
    LONGS_EQUAL(6, sql.number(kCounter));
  }

  void sleep_in_busy_handler() {
    const auto sleep = [](void*, int) {
      std::this_thread::sleep_for(std::chrono::milliseconds(1));
      return 1;
    };
    sqlite3_busy_handler(sql.handle(), sleep, nullptr);
  }
};

TEST(FollowerHost, a_connection_without_a_busy_handler_writes_at_its_first_attempt_W18) {
  cluster.timings->first_reply = cluster.timings->catch_up = kLongTime;
  sql.busy_timeout(0);
  for (int i = 0; i < 3; i++) sql.run(kRaise);
  LONGS_EQUAL(4, sql.number(kCounter));
}

TEST(FollowerHost, a_connection_without_a_busy_handler_writes_beside_load_W18) {
  sql.busy_timeout(0);
  check_writes_beside_load();
}

TEST(FollowerHost, G57_a_connection_whose_handler_sleeps_by_itself_gets_a_lease_that_comes_late_W18) {
  cluster.timings->first_reply = std::chrono::milliseconds(1);
  sleep_in_busy_handler();
  Session own(host);
  own.run("BEGIN;" + append_digit(1));
  std::future<int> code = sql.start(append_digit(2));
  Rounds::await_waiting(host, 1);
  own.run("COMMIT");
  LONGS_EQUAL(SQLITE_OK, code.get());
  LONGS_EQUAL(112, sql.number(kCounter));
}

TEST(FollowerHost, a_connection_whose_handler_sleeps_by_itself_writes_beside_load_W18) {
  sleep_in_busy_handler();
  check_writes_beside_load();
}
