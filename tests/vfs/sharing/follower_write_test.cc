// Transactions on a follower, and in a guest of one. `host` leads.

#include "codec/base/log/log_queue.h"
#include "tests/vfs/sharing/machines.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP_BASE(FollowerWrite, HostAndGuest) {
  Machine follower{cluster};
  Guest far_guest{follower};
  Session own{host};

  // Returns when the leader has committed the transaction of `sql`, and the follower lacks the entry.
  std::future<int> commit_unapplied(Session & sql, const std::string& begin = "BEGIN;") {
    sql.run(begin + kRaise);
    follower.fall_behind();
    const long before = own.number(kCounter);
    std::future<int> code = sql.start("COMMIT");
    eventually([&] { return own.number(kCounter) > before; });
    return code;
  }
  std::array<Process*, 2> both() {
    return {&follower, &far_guest};
  }
};

TEST(FollowerWrite, G60_all_processes_write_alternately) {
  for (Process* process : both()) {
    own.run(kRaise);
    Session(*process).run(kRaise);
    Session(guest).run(kRaise);
    Session(*process).run(kRaise);
  }
  LONGS_EQUAL(9, own.number(kCounter));
}

TEST(FollowerWrite, a_database_is_created_and_vacuumed_there) {
  for (Process* process : both()) {
    const std::string size = process == &follower ? "512" : "65536";
    Session sql(*process, "&page_size=" + size, size);
    sql.fill("t", 200);
    sql.run("DELETE FROM t WHERE id > 50; VACUUM");
    sql.check_integrity();
    LONGS_EQUAL(50, Session(host, "", size).number(kSumOfAll));
  }
}

TEST(FollowerWrite, G42_commit_returns_when_every_connection_of_the_node_sees_it) {
  for (Process* process : both()) {
    Session sql(*process);
    std::future<int> code = commit_unapplied(sql);
    const bool has_waited = code.wait_for(std::chrono::milliseconds(20)) == std::future_status::timeout;
    follower.follow();
    CHECK_TRUE(has_waited);
    LONGS_EQUAL(SQLITE_OK, code.get());
    for (Process* reader : both()) LONGS_EQUAL(own.number(kCounter), Session(*reader).number(kCounter));
  }
}

TEST(FollowerWrite, G45_a_follower_whose_copy_has_another_checksum_does_not_write) {
  Database& copy = follower.node().database();
  CommitMark wrong = copy.committed().mark;
  wrong.index++;
  wrong.checksum++;
  CHECK_TRUE(copy.publish({}, wrong));
  Session sql(follower);
  sql.run("PRAGMA busy_timeout = 20");
  LONGS_EQUAL(SQLITE_BUSY, sql.attempt(kRaise) & 0xff);
  LONGS_EQUAL(1, own.number(kCounter));
}

TEST(FollowerWrite, A6_a_leader_whose_copy_is_quarantined_commits_no_pages_of_a_follower) {
  Session sql(follower);
  sql.run("BEGIN; UPDATE counter SET v = v + 1, x = zeroblob(300000)");
  host.node().database().quarantine("its file is lost");
  LONGS_EQUAL(codec::kNotCommitted, sql.attempt("COMMIT"));
  sql.run("PRAGMA busy_timeout = 20");
  LONGS_EQUAL(SQLITE_BUSY, sql.attempt(kRaise) & 0xff);
  LONGS_EQUAL(1, sql.number(kCounter));
}

// The follower does not know that the proposal was refused until a leader has looked its name up.
TEST(FollowerWrite, A6_a_leader_whose_copy_is_quarantined_commits_no_proposal_of_a_follower) {
  Session sql(follower, "&timeout=100ms");
  sql.run("BEGIN; UPDATE counter SET v = v + 1");
  const size_t before = host.replicator().proposals();
  host.node().database().quarantine("its file is lost");
  LONGS_EQUAL(codec::kLeadershipLost, sql.attempt("COMMIT"));
  eventually([&] { return !host.write_lock().holder().exists; });
  LONGS_EQUAL(before, host.replicator().proposals());
  LONGS_EQUAL(1, sql.number(kCounter));
}

TEST(FollowerWrite, G46_what_a_deposed_leader_has_proposed_is_decided_by_the_next_one) {
  Machine next(cluster);
  Session sql(follower);
  std::future<int> code = sql.propose(host, "UPDATE counter SET v = 100");
  follower.route.hold_next(Kind::kAcquire);
  next.lead();
  Session(next).run(kRaise);
  follower.route.release();
  LONGS_EQUAL(codec::kNotCommitted, code.get());
  host.follow();
  LONGS_EQUAL(2, own.number(kCounter));
}

TEST(FollowerWrite, G46_a_follower_that_is_elected_within_its_commit_commits_itself) {
  Session sql(far_guest);
  std::future<int> code = sql.propose(host, kRaise);
  follower.lead();
  LONGS_EQUAL(SQLITE_OK, code.get());
  host.follow();
  own.run(kRaise);
  sql.run(kRaise);
  LONGS_EQUAL(4, sql.number(kCounter));
}

TEST(FollowerWrite, G23_a_follower_that_is_elected_stops_waiting_for_the_last_leader) {
  own.run("BEGIN IMMEDIATE");
  const std::shared_ptr<HostWriter> owned = follower.node().access().writer(follower.node().database());
  HostWriter& writer = *owned;
  const LockOwner owner;
  CHECK_TRUE(writer.write_lock().acquire(&owner));
  std::future<int> statement = std::async(std::launch::async, [&] {
    return static_cast<int>(
        writer.request_grant(Deadline::max(), kLongMs).status().code());  // until the election
  });
  eventually([&] { return follower.route.count(Kind::kAcquire) != 0; });
  follower.lead();
  LONGS_EQUAL(static_cast<int>(Code::kTimeout), statement.get());
  writer.release(&owner);
  Session(follower).run(kRaise);
}

TEST(FollowerWrite, G23_an_elected_follower_does_not_keep_a_lease_that_it_requested_from_itself) {
  const std::shared_ptr<HostWriter> owned = follower.node().access().writer(follower.node().database());
  HostWriter& writer = *owned;
  const LockOwner owner;
  CHECK_TRUE(writer.write_lock().acquire(&owner));
  follower.route.before_dial = [&] { follower.lead(); };
  (void)writer.request_grant(Deadline::max(),
                             kLongMs);  // ends with the election, or with its own node's answer
  eventually([&] { return follower.route.count(Kind::kAcquire) != 0; });
  writer.release(&owner);
  Session(follower).run(kRaise);
}

TEST(FollowerWrite, G66_a_guest_whose_host_is_deposed_commits_through_the_next_leader) {
  Session sql(guest);
  sql.run("BEGIN; UPDATE counter SET v = 7");
  host.follow();
  follower.lead();
  sql.run("COMMIT");
  LONGS_EQUAL(7, own.number(kCounter));
}

TEST(FollowerWrite, G47_a_commit_that_the_follower_cannot_apply_is_no_error) {
  // A machine that pauses may need more time for the COMMIT itself.
  for (int timeout_ms = 50; timeout_ms < kLongMs; timeout_ms *= 4) {
    Session sql(follower, "&timeout=" + std::to_string(timeout_ms) + "ms");
    sql.run("BEGIN; UPDATE counter SET v = " + std::to_string(timeout_ms));
    follower.fall_behind();
    const int code = sql.attempt("COMMIT");
    follower.follow();
    if (code != SQLITE_OK) continue;
    const std::vector<std::string> lines = base::take_log();
    CHECK_FALSE(lines.empty());
    STRCMP_CONTAINS("was committed, but was not applied on this node within the commit timeout",
                    lines.back().c_str());
    LONGS_EQUAL(timeout_ms, sql.number(kCounter));
    return;
  }
  FAIL("no COMMIT succeeded");
}

TEST(FollowerWrite, G47_a_lack_of_memory_after_the_commit_is_no_error) {
  Session sql(follower);
  sql.run("BEGIN; UPDATE t SET x = zeroblob(30000)");  // too large for a proposal
  follower.replicator().expecting_fails = true;
  std::future<int> code = commit_unapplied(sql, "");
  eventually([&] { return !follower.replicator().expecting_fails; });
  follower.follow();
  LONGS_EQUAL(SQLITE_OK, code.get());
}

TEST(FollowerWrite, G48_a_repeated_commit_waits_for_the_one_that_is_still_on_its_way) {
  Session sql(follower);
  follower.route.hold_next(Kind::kProposal);
  std::future<int> code = sql.start(kRaise);
  eventually([&] { return follower.route.is_holding(); });
  follower.route.cut_caller();
  eventually([&] { return host.write_lock().queue_size().waiting == 1; });
  follower.route.release();
  LONGS_EQUAL(SQLITE_OK, code.get());
  LONGS_EQUAL(1, follower.route.count(Kind::kProposal));
  LONGS_EQUAL(2, sql.number(kCounter));
}

TEST(FollowerWrite, G48_a_host_does_not_commit_after_its_guest_was_told_of_a_refusal) {
  Session sql(far_guest);
  sql.run("BEGIN; UPDATE counter SET v = 100");
  follower.route.cut();
  follower.route.hold_next(Kind::kAcquire);
  std::future<int> code = sql.start("COMMIT");
  eventually([&] { return follower.route.is_holding(); });
  host.replicator().fill_log(true);
  far_guest.route.cut();
  LONGS_EQUAL(SQLITE_FULL, code.get());
  host.replicator().fill_log(false);
  follower.route.release();
  follower.lease_server().leave(far_deadline());
  LONGS_EQUAL(1, own.number(kCounter));
}

TEST(FollowerWrite, G50_an_open_statement_reads_on_although_the_entry_has_its_pages_in_another_order) {
  for (Process* process : both()) {
    Session sql(*process);
    sql.run("BEGIN");
    for (int id = 20; id > 0; id--) {
      sql.run("UPDATE t SET v = id, x = randomblob(3000) WHERE id = " + std::to_string(id));
      if (id > 1) sqlite3_db_cacheflush(sql.handle());
    }
    sqlite3_stmt* cursor = nullptr;
    sqlite3_prepare_v2(sql.handle(), "SELECT v FROM t", -1, &cursor, nullptr);
    for (int id = 1; id <= 20; id++) {
      LONGS_EQUAL(SQLITE_ROW, sqlite3_step(cursor));
      LONGS_EQUAL(id, sqlite3_column_int(cursor, 0));
      if (id == 1) sql.run("COMMIT; PRAGMA shrink_memory");
    }
    sqlite3_finalize(cursor);
    sql.check_integrity();
  }
}

TEST(FollowerWrite, G58_a_follower_that_is_behind_releases_its_lease_until_it_has_caught_up) {
  Session sql(follower);
  follower.fall_behind();
  own.run(kRaise);
  std::future<int> code = sql.start(kRaise);
  eventually([&] { return follower.route.count(Kind::kRelease) != 0; });
  own.run(kRaise);
  follower.follow();
  LONGS_EQUAL(SQLITE_OK, code.get());
  LONGS_EQUAL(4, sql.number(kCounter));
}

TEST(FollowerWrite, G63_a_stopped_guest_of_a_follower_does_not_keep_the_lock_of_the_leader) {
  Session sql(far_guest);
  sql.run("BEGIN; UPDATE counter SET v = 100");
  // The leader hears no more heartbeats, and so keeps its long timeout: the follower has to act.
  follower.route.hold_next(Kind::kHeartbeat);
  eventually([&] { return follower.route.is_holding(); });
  cluster.timings->lease_timeout = std::chrono::milliseconds(1);
  eventually([&] { return !follower.write_lock().holder().exists; });
  cluster.timings->lease_timeout = kLongTime;
  follower.route.release();
  own.run(kRaise);
  LONGS_EQUAL(codec::kNotCommitted, sql.attempt("COMMIT"));
}

TEST(FollowerWrite, a_forgotten_transaction_loses_its_lease_after_the_idle_time) {
  cluster.idle = std::chrono::milliseconds(30);
  follower.restart();
  for (Process* process : both()) {
    Session sql(*process);
    sql.run("BEGIN; UPDATE counter SET v = 100");
    own.run(kRaise);
    LONGS_EQUAL(codec::kNotCommitted, sql.attempt("COMMIT"));
  }
}

TEST(FollowerWrite, G65_the_lease_ends_with_the_commit) {
  Session sql(follower);
  sql.run(kRaise);
  follower.route.freeze();
  own.run(kRaise);
  LONGS_EQUAL(3, own.number(kCounter));
}

TEST(FollowerWrite, G65_a_follower_that_is_elected_within_a_transaction_releases_the_lock_at_commit) {
  cluster.timings->grace_period = std::chrono::milliseconds(0);
  Session sql(follower);
  sql.run("BEGIN; UPDATE counter SET v = 100");
  follower.lead();
  sql.run("COMMIT");
  eventually([&] { return !follower.write_lock().holder().exists; });
  sql.run(kRaise);
}

TEST(FollowerWrite, consecutive_writes_of_each_process_lose_no_transaction) {
  int expected = 1;
  for (Process* process : std::array<Process*, 4>{&follower, &guest, &far_guest, &follower}) {
    Session sql(*process);
    for (int i = 0; i < 8; i++, expected++) sql.run(kRaise);
    LONGS_EQUAL(expected, sql.number(kCounter));
  }
}

TEST(FollowerWrite, the_transaction_of_a_guest_outlives_its_host_while_others_wait_everywhere) {
  cluster.timings->grace_for_lease = kLongTime;
  Guest neighbour(follower);
  Session sql(far_guest);
  Session next(neighbour);
  sql.run("BEGIN; UPDATE counter SET v = 100");
  eventually([&] { return follower.route.count(Kind::kHeartbeat) != 0; });
  std::future<int> on_leader = own.start(kRaise);
  std::future<int> on_follower = next.start(kRaise);
  eventually([&] {
    return host.write_lock().queue_size().waiting == 1 && follower.write_lock().queue_size().owners == 1;
  });
  cluster.timings->grace_period = kLongTime;
  const int asked = neighbour.route.count(Kind::kAcquire);
  follower.route.close(Code::kPoisoned);  // a killed process gives nothing back
  follower.restart();
  eventually([&] { return neighbour.route.count(Kind::kAcquire) > asked; });
  const int code = sql.attempt("COMMIT");
  cluster.timings->grace_period = std::chrono::milliseconds(0);
  follower.node().storage().replication().leadership().failover_grace().end();
  LONGS_EQUAL(SQLITE_OK, code | on_leader.get() | on_follower.get());
  LONGS_EQUAL(102, own.number(kCounter));
}

// SQLite would hide a refusal by retrying, unless the transaction has read.
TEST(FollowerWrite, a_write_waits_for_an_election_that_begins_in_the_grace_period) {
  cluster.timings->grace_period = std::chrono::milliseconds(10);
  for (Process* process : both()) {
    Session sql(*process);
    for (int calls = 0; calls < 10; calls++) {
      // A new statement is not predicted to write, and so does not take the lock before it reads.
      sql.run("BEGIN; SELECT v AS " + std::string(static_cast<size_t>(calls) + 1, 'v') + " FROM counter");
      follower.node().storage().replication().leadership().failover_grace().begin(Clock::now());
      follower.replicator().begin_election_after(calls);
      LONGS_EQUAL(SQLITE_OK, sql.attempt(kRaise));
      sql.run("COMMIT");
    }
  }
  LONGS_EQUAL(21, own.number(kCounter));
}

TEST(FollowerWrite, the_lease_of_a_guest_expires_if_its_machine_does_not_return) {
  cluster.timings->grace_for_lease = std::chrono::milliseconds(20);
  Session sql(far_guest);
  sql.run("BEGIN; UPDATE counter SET v = 100");
  follower.route.close(Code::kPoisoned);
  own.run(kRaise);
  follower.route.reopen();
  LONGS_EQUAL(codec::kNotCommitted, sql.attempt("COMMIT"));
}

TEST(FollowerWrite, the_lease_is_granted_when_a_change_of_the_schema_on_the_leader_is_committed) {
  Session sql(follower);
  std::future<int> first = own.propose(host, std::string("BEGIN; CREATE TABLE u(x);") + kRaise + "; COMMIT");
  std::future<int> second = sql.start(kRaise);
  eventually([&] { return follower.route.count(Kind::kWaiting) != 0; });
  const int granted = follower.route.count(Kind::kGrant);
  host.replicator().resume();
  LONGS_EQUAL(0, granted);
  LONGS_EQUAL(SQLITE_OK, second.get());
  LONGS_EQUAL(3, sql.number(kCounter));
}

// As after a change of the follower's address, which closes no connection.
TEST(FollowerWrite, a_silent_link_is_closed_together_with_the_idle_ones) {
  for (const char* name : {"other", "third"}) Session(host, "", name + std::string(".db")).fill("t", 1);
  Session sql(follower);
  sql.attach("other");
  sql.attach("third");
  sql.run("BEGIN IMMEDIATE; ROLLBACK");
  eventually([&] { return follower.route.count(Kind::kRelease) == 3; });
  const int links = follower.route.count(Kind::kHello);
  const int requests = follower.route.count(Kind::kAcquire);

  follower.route.mute();
  cluster.timings->link_timeout = Clock::duration::zero();
  follower.route.before_dial = [&] { cluster.timings->link_timeout = kLongTime; };
  sql.run(kRaise);

  LONGS_EQUAL(2, own.number(kCounter));
  LONGS_EQUAL(links + 1, follower.route.count(Kind::kHello));
  LONGS_EQUAL(requests + 2, follower.route.count(Kind::kAcquire));
}
