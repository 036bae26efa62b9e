// How guests acquire, lose and release a lease.

#include <sys/resource.h>

#include "tests/vfs/sharing/machines.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP_BASE(GuestWrite, HostAndGuest) {
  Session own{host};
  Session sql{guest};

  // Lets the host take the pause between two heartbeats for silence.
  void lose_the_lease() {
    cluster.timings->lease_timeout = std::chrono::milliseconds(1);  // counts from the next heartbeat
    eventually([&] { return !host.write_lock().holder().exists; });
    cluster.timings->lease_timeout = kLongTime;
  }
};

TEST(GuestWrite, SQLite_keeps_its_cache_after_a_commit) {
  sql.run(kRaiseAll);
  int misses = 0;
  int highest = 0;
  sqlite3_db_status(sql.handle(), SQLITE_DBSTATUS_CACHE_MISS, &misses, &highest, 1);
  sql.run(kRaiseAll);
  sqlite3_db_status(sql.handle(), SQLITE_DBSTATUS_CACHE_MISS, &misses, &highest, 1);
  LONGS_EQUAL(0, misses);
  LONGS_EQUAL(2, guest.route.count(Kind::kCommit));
  LONGS_EQUAL(60, own.number(kSumOfAll));
}

TEST(GuestWrite, the_next_writer_depends_on_a_proposal_of_another_process) {
  Session second(guest);
  std::future<int> codes[] = {sql.propose(host, kRaise), own.propose(host, kRaise),
                              second.propose(host, kRaise)};
  host.replicator().resume();
  for (std::future<int>& code : codes) LONGS_EQUAL(SQLITE_OK, code.get());
  LONGS_EQUAL(4, sql.number(kCounter));
}

TEST(GuestWrite, the_lease_is_released_however_a_transaction_ends) {
  sql.run("BEGIN; UPDATE counter SET v = 100; ROLLBACK");
  own.run(kRaise);
  LONGS_EQUAL(SQLITE_CONSTRAINT_PRIMARYKEY, sql.attempt("INSERT INTO counter(id) VALUES(1)"));
  own.run(kRaise);
  sql.run("BEGIN IMMEDIATE; COMMIT");
  own.run(kRaise);
  Session(guest).run("BEGIN; UPDATE counter SET v = 100");
  own.run(kRaise);
  host.replicator().fill_log(true);
  LONGS_EQUAL(SQLITE_FULL, sql.attempt(kRaise));
  host.replicator().fill_log(false);
  own.run(kRaise);
  LONGS_EQUAL(6, sql.number(kCounter));
}

TEST(GuestWrite, A7_a_transaction_without_changes_fails_if_the_leader_is_not_confirmed) {
  host.replicator().refuse_confirmation(true);
  LONGS_EQUAL(codec::kNotCommitted, sql.attempt("BEGIN IMMEDIATE; COMMIT"));
}

TEST(GuestWrite, a_transaction_without_changes_succeeds_while_the_next_writer_waits) {
  Session next(host);
  std::future<int> before = own.propose(host, kRaise);
  sql.run("BEGIN IMMEDIATE");
  std::future<int> code = sql.start("COMMIT");
  std::future<int> after = next.start(kRaise);
  code.wait_for(std::chrono::milliseconds(50));  // a lease that counts as unused would end meanwhile
  host.replicator().resume();
  LONGS_EQUAL(SQLITE_OK, code.get());
}

TEST(GuestWrite, G14_a_writer_that_lost_its_lease_does_not_replace_the_pages_of_the_next) {
  sql.run("BEGIN; UPDATE counter SET v = 100");
  lose_the_lease();
  own.run(kRaise);
  LONGS_EQUAL(codec::kNotCommitted, sql.attempt("COMMIT"));
  STRCMP_CONTAINS("lost the write lock", sql.message().c_str());
  LONGS_EQUAL(2, sql.number(kCounter));
}

TEST(GuestWrite, G15_a_writer_that_lost_its_lease_waits_for_the_new_holder) {
  sql.run("BEGIN; UPDATE counter SET v = 100");
  guest.route.cut();
  own.run("BEGIN; UPDATE counter SET v = 2");
  std::future<int> code = sql.start("COMMIT");
  eventually([&] { return host.write_lock().queue_size().waiting == 1; });
  own.run("COMMIT");
  LONGS_EQUAL(codec::kNotCommitted, code.get());
  LONGS_EQUAL(2, sql.number(kCounter));
}

TEST(GuestWrite, G24_a_writer_that_was_late_commits_if_nobody_wrote_meanwhile) {
  sql.run("BEGIN; UPDATE counter SET v = 100");
  lose_the_lease();
  sql.run("COMMIT");
  LONGS_EQUAL(100, own.number(kCounter));
}

TEST(GuestWrite, G21_two_transactions_that_lock_in_opposite_order_do_not_deadlock) {
  Guest other(host);
  Session rival(other);
  sql.attach("second");
  sql.fill("second.s", 1);
  rival.attach("second");
  rival.run("BEGIN; SELECT v FROM counter; UPDATE s SET v = 100");
  sql.run("BEGIN; UPDATE counter SET v = 2");
  std::future<int> code = sql.start("UPDATE s SET v = 2; COMMIT");
  LONGS_EQUAL(SQLITE_BUSY, rival.attempt(kRaise));
  rival.run("ROLLBACK");
  LONGS_EQUAL(SQLITE_OK, code.get());
  LONGS_EQUAL(4, rival.number("SELECT counter.v + s.v FROM counter, s"));
}

TEST(GuestWrite, G22_a_connection_does_not_wait_for_another_of_its_thread) {
  Session second(guest);
  int waits = 0;
  sqlite3_busy_handler(
      second.handle(), [](void* count, int) { return ++*static_cast<int*>(count) < 10 ? 1 : 0; }, &waits);
  sql.run("BEGIN IMMEDIATE");
  const int asked = guest.route.count(Kind::kAcquire);
  LONGS_EQUAL(SQLITE_BUSY, second.attempt("BEGIN; SELECT v FROM counter; UPDATE counter SET v = 2"));
  LONGS_EQUAL(0, waits);
  LONGS_EQUAL(asked, guest.route.count(Kind::kAcquire));
}

TEST(GuestWrite, G23_a_lease_that_is_granted_after_the_statement_has_given_up_is_released) {
  guest.route.hold_next(Kind::kGrant);
  sql.busy_timeout(0);
  eventually([&] { return sql.attempt(kRaise) == SQLITE_BUSY && guest.route.is_holding(); });
  guest.route.release();
  own.run(kRaise);
  LONGS_EQUAL(2, sql.number(kCounter));
}

TEST(GuestWrite, a_connection_without_a_busy_handler_writes) {
  sql.busy_timeout(0);
  eventually([&] { return sql.attempt(kRaise) == SQLITE_OK; });  // at once, unless the machine pauses
  LONGS_EQUAL(2, own.number(kCounter));
}

TEST(GuestWrite, G44_a_host_without_a_thread_is_busy_and_says_so) {
  guest.route.finds_no_thread = true;
  sql.busy_timeout(0);
  LONGS_EQUAL(SQLITE_BUSY, sql.attempt(kRaise));
  STRCMP_EQUAL("no thread", sql.message().c_str());
  STRCMP_EQUAL("no thread", guest.node.call({}, far_deadline()).status().message().c_str());
  guest.route.finds_no_thread = false;
  sql.busy_timeout(kLongMs);
  sql.run(kRaise);
}

TEST(GuestWrite, a_queued_guest_sleeps_in_few_steps_and_for_its_whole_busy_timeout) {
  constexpr std::chrono::milliseconds kBusyTimeout{100};  // SQLite's handler sleeps eight times
  const auto sleeps = [] {
    rusage usage{};
    ::getrusage(RUSAGE_THREAD, &usage);
    return usage.ru_nvcsw;
  };
  own.run("BEGIN IMMEDIATE");
  sql.busy_timeout(kBusyTimeout.count());
  // A contended mutex also counts as a sleep, so one undisturbed attempt is enough.
  eventually([&] {
    const Deadline begin = Clock::now();
    const long before = sleeps();
    LONGS_EQUAL(SQLITE_BUSY, sql.attempt(kRaise));
    CHECK_TRUE(Clock::now() - begin >= kBusyTimeout);  // no pause of the machine makes that shorter
    return sleeps() - before <= 4;
  });
}

TEST(GuestWrite, G57_the_host_keeps_the_place_of_a_guest_whose_busy_handler_sleeps_by_itself) {
  own.run("BEGIN; UPDATE counter SET v = 10");
  const auto handler = [](void*, int) {
    std::this_thread::sleep_for(std::chrono::milliseconds(1));
    return 1;
  };
  sqlite3_busy_handler(sql.handle(), handler, nullptr);
  std::future<int> code = sql.start("UPDATE t SET v = 2");
  eventually(
      [&] { return guest.route.count(Kind::kWaiting) != 0 && host.write_lock().queue_size().waiting == 1; });
  // The lock is hardly ever free.
  eventually([&] {
    own.run("COMMIT; BEGIN; UPDATE counter SET v = v + 1");
    return is_done(code);
  });
  LONGS_EQUAL(SQLITE_OK, code.get());
}

TEST(GuestWrite, a_reader_that_has_stopped_waiting_leaves_no_request_in_the_queue) {
  cluster.timings->lease_linger = kLongTime;
  cluster.timings->short_think_time = kLongTime;
  const std::string reads = "BEGIN; SELECT v FROM counter;";
  sql.run(reads + kRaise + "; COMMIT");
  own.run("BEGIN IMMEDIATE");

  sql.run(reads);
  eventually([&] { return host.write_lock().queue_size().owners == 1; });
  sql.run("COMMIT");
  eventually([&] { return host.write_lock().queue_size().owners == 0; });
}

TEST(GuestWrite, B1_a_transaction_that_has_read_writes_unless_what_it_read_has_changed) {
  sql.run("BEGIN; SELECT v FROM counter");
  own.run(kRaiseAll);
  sql.run("UPDATE counter SET v = (SELECT sum(v) FROM t); COMMIT");
  LONGS_EQUAL(40, own.number(kCounter));
  sql.run("BEGIN; SELECT id, v FROM counter");
  own.run(kRaise);
  LONGS_EQUAL(SQLITE_BUSY_SNAPSHOT, sql.attempt(kRaise));
}

TEST(GuestWrite, a_node_that_cannot_write_tells_its_guest_why) {
  host.follow();
  for (const auto& [node_state, code] : {std::pair(NodeState::kRemoved, codec::kNotLeader),
                                         std::pair(NodeState::kFailed, codec::kNodeFailed)}) {
    host.replicator().set_node_state(node_state);
    LONGS_EQUAL(code, sql.attempt(kRaise));
    STRCMP_CONTAINS("a test", sql.message().c_str());
  }
}
