// Which reads and writes need the node's read lease or a read barrier, in hosts and guests, and which COMMITs wait for the readers.
#include <algorithm>
#include <list>
#include <vector>

#include "tests/vfs/sharing/read_lease_fixture.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP_BASE(FreshRead, ReadLeaseFixture){};

TEST(FreshRead, a_read_takes_a_barrier_only_without_a_lease) {
  Guest guest(follower);
  for (const Process* process : std::initializer_list<const Process*>{&follower, &guest}) {
    follower.read_lease().valid_until = boot_time();
    Session reader(*process);
    reader.run("SELECT * FROM t");

    follower.read_lease().was_read = false;
    LONGS_EQUAL(1, barriers_of(follower, reader, "BEGIN; SELECT * FROM t; SELECT * FROM t; COMMIT"));
    CHECK(follower.read_lease().was_read.exchange(false));

    give_lease(follower);
    const int questions = guest.route.count(Kind::kWait);
    LONGS_EQUAL(0, barriers_of(follower, reader, "SELECT * FROM t"));
    LONGS_EQUAL(questions, guest.route.count(Kind::kWait));
    CHECK(follower.read_lease().was_read.load());
  }
}

TEST(FreshRead, a_read_sees_what_its_barrier_has_waited_for) {
  Session reader(follower);
  reader.run("SELECT * FROM t");
  follower.fall_behind();
  write("UPDATE t SET x = 2");

  follower.replicator().at_barrier([&] {
    follower.follow();
    return Status::ok();
  });
  LONGS_EQUAL(2, reader.number("SELECT x FROM t"));
}

TEST(FreshRead, a_read_fails_on_a_node_that_is_cut_off_unless_it_is_local) {
  Session by_role(follower);
  Session fresh(follower, "&read=fresh");
  Session local(follower, "&read=local");
  cut_off(follower);
  LONGS_EQUAL(codec::kReadUnconfirmed, by_role.attempt("SELECT * FROM t"));
  STRCMP_CONTAINS("read=local", by_role.message().c_str());
  LONGS_EQUAL(0, barriers_of(follower, local, "SELECT * FROM t"));

  follower.read_lease().is_local_by_default = true;
  LONGS_EQUAL(0, barriers_of(follower, by_role, "SELECT * FROM t"));
  LONGS_EQUAL(codec::kReadUnconfirmed, fresh.attempt("SELECT * FROM t"));
}

TEST(FreshRead, a_read_waits_beyond_its_timeout_until_the_node_has_been_ready) {
  follower.read_lease().was_ready = false;
  Session reader(follower, "&timeout=1ms");
  cut_off(follower);

  const size_t before = follower.replicator().barriers();
  std::future<int> code = reader.start("SELECT * FROM t");
  eventually([&] { return is_done(code) || follower.replicator().barriers() > before + 20; });
  follower.replicator().barriers_time_out = false;
  LONGS_EQUAL(SQLITE_OK, code.get());
}

TEST(FreshRead, a_node_without_a_lease_shows_nothing_to_a_writer) {
  for (Machine* machine : {&follower, &leader}) {
    Session writer(*machine);
    writer.busy_timeout(0);
    writer.run("SELECT * FROM t");
    cut_off(*machine);
    LONGS_EQUAL(codec::kNoQuorum, writer.attempt("BEGIN IMMEDIATE; SELECT * FROM t; ROLLBACK"));
  }
}

// SQLite takes no write lock there.
TEST(FreshRead, an_immediate_transaction_on_a_read_only_connection_needs_the_lease) {
  Session reader(follower, "&mode=ro");
  reader.busy_timeout(0);
  LONGS_EQUAL(1, reader.number("SELECT x FROM t"));
  cut_off(follower);
  write("UPDATE t SET x = 2");
  LONGS_EQUAL(codec::kNoQuorum, reader.attempt("BEGIN IMMEDIATE; SELECT * FROM t"));

  reconnect_follower();
  reader.run("BEGIN IMMEDIATE");
  LONGS_EQUAL(2, reader.number("SELECT x FROM t"));
}

TEST(FreshRead, a_writer_waits_for_its_confirmation_as_long_as_its_busy_handler) {
  Guest guest(follower);
  for (const Process* process : std::initializer_list<const Process*>{&follower, &guest}) {
    Session writer(*process, "&timeout=1ms");
    eventually([&] { return writer.attempt("SELECT * FROM t") == SQLITE_OK; });
    follower.replicator().barriers_time_out = true;

    const size_t before = follower.replicator().barriers();
    std::future<int> code = writer.start("BEGIN; INSERT INTO t VALUES(2)");
    eventually([&] { return is_done(code) || follower.replicator().barriers() > before + 5; });
    CHECK_FALSE(is_done(code));
    follower.replicator().barriers_time_out = false;
    LONGS_EQUAL(SQLITE_OK, code.get());
    LONGS_EQUAL(2, writer.number("SELECT count(*) FROM t"));
    writer.run("ROLLBACK");  // a COMMIT would have the same short timeout
  }
}

TEST(FreshRead, a_follower_without_a_lease_copies_nothing_to_another_database) {
  // VACUUM INTO fails like a read if a nested statement reads first, as in SQLite 3.40, and otherwise like a write.
  const std::pair<std::string, std::vector<int>> cases[] = {
      {"ATTACH ':memory:' AS plain; CREATE TABLE plain.c(x); INSERT INTO c SELECT x FROM t",
       {codec::kNoQuorum}},
      {"CREATE TEMP TABLE c(x); INSERT INTO c SELECT x FROM t", {codec::kNoQuorum}},
      {"VACUUM INTO ':memory:'", {codec::kReadUnconfirmed, codec::kNoQuorum}}};
  for (const auto& [statements, codes] : cases) {
    Session copier(follower);
    copier.busy_timeout(0);
    const size_t last = statements.rfind(';') + 1;
    copier.run(statements.substr(0, last));

    cut_off(follower);
    CHECK(std::ranges::contains(codes, copier.attempt(statements.substr(last))));
    reconnect_follower();
  }
}

TEST(FreshRead, a_statement_that_may_end_without_the_write_lock_needs_the_lease) {
  Session writer(follower);
  writer.busy_timeout(0);
  writer.run("SELECT * FROM t");
  cut_off(follower);
  write("DROP TABLE t; CREATE TABLE u(x)");

  LONGS_EQUAL(codec::kNoQuorum, writer.attempt("CREATE TABLE IF NOT EXISTS t(x)"));
  LONGS_EQUAL(codec::kNoQuorum, writer.attempt("DROP TABLE IF EXISTS u"));
}

TEST(FreshRead, a_later_snapshot_is_never_older_than_that_of_another_database) {
  write("CREATE TABLE t(x); INSERT INTO t VALUES(1)", "second.db");
  give_lease(follower);
  Guest guest(follower);
  Session writer(leader);
  writer.attach("second");

  std::atomic<bool> is_writing{true};
  std::atomic<int> halves{0};
  const auto read = [&](Session& reader, const char* first, const char* second) {
    while (is_writing) {
      reader.attempt("BEGIN");
      const long earlier = reader.number(std::string("SELECT x FROM ") + first + ".t");
      if (reader.number(std::string("SELECT x FROM ") + second + ".t") < earlier) halves++;
      reader.attempt("COMMIT");
    }
  };
  std::list<Session> readers;
  std::list<std::future<void>> running;
  for (const Process* process : std::initializer_list<const Process*>{&leader, &follower, &guest}) {
    Session& reader = readers.emplace_back(*process);
    reader.attach("second");
    running.push_back(std::async(std::launch::async, read, std::ref(reader), "main", "second"));
  }

  int code = SQLITE_OK;
  for (int i = 0; i < 500 && code == SQLITE_OK; i++)
    code = writer.attempt("BEGIN; UPDATE main.t SET x = x + 1; UPDATE second.t SET x = x + 1; COMMIT");
  is_writing = false;
  running.clear();
  LONGS_EQUAL(SQLITE_OK, code);
  LONGS_EQUAL(0, halves.load());
}

TEST(FreshRead, a_write_on_a_spare_is_sent_to_another_machine) {
  Session writer(follower);
  writer.run("SELECT * FROM t; ATTACH ':memory:' AS plain");
  follower.replicator().at_barrier(refusal_of_spare);
  LONGS_EQUAL(codec::kNotLeader, writer.attempt("DELETE FROM t"));
}

TEST(FreshRead, a_refused_writer_that_is_not_reset_exempts_no_read) {
  Session holder(follower);
  Session reader(follower);
  reader.busy_timeout(0);
  holder.run("BEGIN IMMEDIATE");

  sqlite3_stmt* insert = nullptr;
  sqlite3_prepare_v2(reader.handle(), "INSERT INTO t VALUES(2)", -1, &insert, nullptr);
  const int refusal = sqlite3_step(insert);
  cut_off(follower);
  const int code = reader.attempt("SELECT * FROM t");
  sqlite3_finalize(insert);

  LONGS_EQUAL(SQLITE_BUSY, refusal & 0xff);
  LONGS_EQUAL(codec::kReadUnconfirmed, code);
}

TEST(FreshRead, G46_a_leader_without_a_lease_grants_a_follower_no_write_lock) {
  Session writer(follower, "&timeout=100ms");
  writer.busy_timeout(0);
  cut_off(leader);
  CHECK(writer.attempt("BEGIN IMMEDIATE") != SQLITE_OK);

  leader.replicator().barriers_time_out = false;
  Session(follower).run("BEGIN IMMEDIATE; ROLLBACK");
}

TEST(FreshRead, each_commit_waits_for_the_readers_on_its_own_machine) {
  Guest leaders_guest(leader);
  Guest followers_guest(follower);
  write("CREATE TABLE once(x UNIQUE); INSERT INTO once VALUES(1)");

  const std::pair<const Process*, Machine*> writers[] = {
      {&leader, &leader}, {&leaders_guest, &leader}, {&follower, &follower}, {&followers_guest, &follower}};
  for (const auto& [process, machine] : writers) {
    Session writer(*process);
    for (const char* statement : {"INSERT INTO t VALUES(2)", "INSERT OR IGNORE INTO once VALUES(1)"}) {
      leader.replicator().awaited_index = follower.replicator().awaited_index = 0;
      writer.run(statement);
      LONGS_EQUAL(leader.node().snapshot()->committed().mark.index,
                  machine->replicator().awaited_index.load());
    }
  }
}

TEST(FreshRead, a_guest_does_not_use_the_lease_of_an_earlier_host) {
  cluster.timings->reply_margin = std::chrono::milliseconds(20);
  Guest guest(leader);
  Session reader(guest, "&timeout=100ms");
  eventually([&] { return reader.attempt("SELECT * FROM t") == SQLITE_OK; });

  guest.route.close();
  leader.restart();
  give_lease(leader);
  write("UPDATE t SET x = 2");
  LONGS_EQUAL(codec::kReadUnconfirmed, reader.attempt("SELECT x FROM t"));

  guest.route.reopen();
  eventually([&] { return reader.attempt("SELECT * FROM t") == SQLITE_OK; });
  LONGS_EQUAL(2, reader.number("SELECT x FROM t"));
}
