// Connections of a guest that live on while one host ends and the next one starts.

#include <sstream>

#include "tests/vfs/sharing/machines.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP_BASE(HostChange, HostAndGuest) {
  Session sql{guest};

  static int pieces_of_shared_memory() {
    std::istringstream maps(file_content("/proc/self/maps"));
    int count = 0;
    for (std::string line; std::getline(maps, line);) {
      // The read-only part of a Published is the only mapping that begins at this offset.
      count += line.find("r--s 00010000") != std::string::npos ? 1 : 0;
    }
    return count;
  }
  // Lets a snapshot time out while it waits for the memory of a new host.
  void miss_the_new_host(const DatabaseAccess& hasty) {
    guest.route.close();
    host.restart();
    hasty.state->committed();
    guest.route.reopen();
  }
};

TEST(HostChange, reads_continue_without_a_host) {
  host.checkpoint();
  Session(guest).run(kRaise);
  host.kill();
  LONGS_EQUAL(2, sql.number(kCounter));
  LONGS_EQUAL(20, Session(guest).number(kSumOfAll));
}

TEST(HostChange, an_empty_database_is_read_without_a_host) {
  Session empty(guest, "", "other.db");
  empty.run("SELECT * FROM sqlite_schema");
  host.kill();
  empty.busy_timeout(0);
  LONGS_EQUAL(0, empty.number("SELECT count(*) FROM sqlite_schema"));
}

TEST(HostChange, G8_an_open_snapshot_outlasts_a_checkpoint_of_the_next_host_and_of_the_one_after) {
  sql.run("UPDATE t SET x = randomblob(3000)");  // in no cache of this process
  host.checkpoint();
  Session old(guest);
  old.run("BEGIN; SELECT v FROM counter");
  for (const std::string rows : {" WHERE id < 6", " WHERE id > 15"}) {
    host.restart();
    sql.run(kCounter);
    Session(host).run(kRaiseAll + rows);
    host.checkpoint();
    LONGS_EQUAL(5, old.number(kSumOfAll + rows));
  }
}

TEST(HostChange, G7_a_page_that_the_next_host_has_overwritten_is_lost_and_not_wrong) {
  sql.run("UPDATE t SET x = randomblob(3000)");
  host.checkpoint();
  Session old(guest);
  old.run("BEGIN; SELECT v FROM counter");
  host.restart();
  Session(host).run(kRaiseAll);
  host.checkpoint();
  sql.run(kCounter);
  LONGS_EQUAL(codec::kSnapshotLost, old.attempt(kSumOfAll));
}

TEST(HostChange, G9_the_same_sequence_in_a_new_generation_is_another_state) {
  for (int generation = 2; generation < 5; generation++) {
    Session(host).run(kRaise);
    host.checkpoint();
    host.restart();
    LONGS_EQUAL(1, host.node().database().committed().mark.sequence);
    LONGS_EQUAL(generation, sql.number(kCounter));
  }
}

TEST(HostChange, G10_an_open_transaction_continues_if_nobody_wrote_in_between) {
  sql.run(kRaise);
  sql.run("BEGIN; UPDATE counter SET v = v + 1");
  host.restart();
  sql.run("UPDATE t SET v = 2; COMMIT");
  LONGS_EQUAL(3, sql.number(kCounter));
  LONGS_EQUAL(40, sql.number(kSumOfAll));
}

TEST(HostChange, G10_an_open_transaction_fails_if_somebody_did) {
  sql.run("BEGIN; UPDATE counter SET v = 7");
  host.restart();
  Session(host).run(kRaise);
  LONGS_EQUAL(codec::kNotCommitted, sql.attempt("COMMIT"));
  LONGS_EQUAL(2, sql.number(kCounter));
}

TEST(HostChange, G11_local_reads_neither_wait_nor_go_back_while_the_next_host_knows_less) {
  Session local(guest, "&read=local");
  host.checkpoint();
  sql.run(kRaise);
  for (int generation = 0; generation < 2; generation++) {
    host.kill();
    host.start_behind();
    LONGS_EQUAL(2, local.number(kCounter));
    guest.node.watch_host(Clock::now());
    LONGS_EQUAL(2, Session(guest, "&read=local").number(kCounter));
    LONGS_EQUAL(0, host.replicator().waits());
  }
  host.lead();
  Session(host).run(kRaise);
  LONGS_EQUAL(3, sql.number(kCounter));
}

TEST(HostChange, G11_a_guest_that_skipped_a_generation_waits_until_the_host_has_caught_up) {
  host.checkpoint();
  sql.run("CREATE TEMP TABLE seen(v); SELECT v FROM counter");
  host.restart();
  Session(host).run(kRaise);
  host.kill();
  host.start_behind();
  std::future<int> code = sql.start("INSERT INTO seen SELECT v FROM counter");
  eventually([&] { return host.replicator().waits() != 0; });
  host.lead();
  LONGS_EQUAL(SQLITE_OK, code.get());
  LONGS_EQUAL(2, sql.number("SELECT v FROM seen"));
}

TEST(HostChange, G12_a_proposal_of_a_killed_host_is_committed_once) {
  int expected = 1;
  for (const Uncommitted entries : {Uncommitted::kKept, Uncommitted::kLost}) {
    std::future<int> code = sql.propose(host, kRaise);
    host.restart(entries);
    LONGS_EQUAL(SQLITE_OK, code.get());
    expected++;
    LONGS_EQUAL(expected, sql.number(kCounter));
  }
}

TEST(HostChange, lost_proposals_come_before_new_writers_in_whatever_order_they_return) {
  sql.run(kRaise);
  Guest later(host);
  Session second(later);
  std::future<int> first_code = sql.propose(host, kRaise);
  std::future<int> second_code = second.start(kRaise);
  eventually([&] { return later.route.count(Kind::kCommit) == 1; });
  guest.route.close();
  cluster.timings->grace_period = kLongTime;
  host.restart();
  Session newcomer(host);
  std::future<int> new_code = newcomer.start(kRaise);
  eventually([&] { return later.route.count(Kind::kCommit) > 2; });
  guest.route.reopen();
  const int codes = first_code.get() | second_code.get();
  cluster.timings->grace_period = std::chrono::milliseconds(0);
  host.node().storage().replication().leadership().failover_grace().end();
  LONGS_EQUAL(SQLITE_OK, codes | new_code.get());
  LONGS_EQUAL(5, sql.number(kCounter));
}

TEST(HostChange, a_guest_does_not_depend_on_a_transaction_that_is_lost_with_the_host) {
  cluster.timings->grace_for_host_commit = kLongTime;
  sql.run(kCounter);
  auto own = std::make_unique<Session>(host);
  std::future<int> lost = own->propose(host, "UPDATE counter SET v = 100");
  std::future<int> code = sql.start(kRaise);
  eventually([&] { return guest.route.count(Kind::kGrant) != 0; });
  code.wait_for(std::chrono::milliseconds(20));  // time in which it would have sent its pages
  guest.route.close();
  host.node().database().observe(nullptr);
  host.replicator().lose_leadership(false);
  host.node().storage().failed({Code::kPoisoned, "killed"});
  lost.wait();
  own.reset();
  host.restart();
  guest.route.reopen();
  LONGS_EQUAL(SQLITE_OK, code.get());
  LONGS_EQUAL(2, sql.number(kCounter));
}

TEST(HostChange, G12_a_commit_is_not_repeated_although_another_has_undone_it) {
  sql.run(kRaise);
  const uint64_t checksum = host.node().database().committed().mark.checksum;
  std::future<int> code = sql.propose(host, kRaise);
  guest.route.close();
  host.restart(Uncommitted::kKept);
  Session(host).run("UPDATE counter SET v = v - 1");
  CHECK_EQUAL(checksum, host.node().database().committed().mark.checksum);
  guest.route.reopen();
  LONGS_EQUAL(SQLITE_OK, code.get());
  LONGS_EQUAL(2, sql.number(kCounter));
}

TEST(HostChange, G12_a_name_that_was_committed_without_its_transaction_does_not_count) {
  std::future<int> code = sql.propose(host, kRaiseAll);
  host.replicator().commit_one();
  guest.route.close();
  host.restart();
  Session(host).run(kRaise);
  guest.route.reopen();
  LONGS_EQUAL(codec::kNotCommitted, code.get());
  LONGS_EQUAL(20, sql.number(kSumOfAll));
}

TEST(HostChange, G13_the_outcome_is_unknown_if_the_log_begins_behind_the_entry) {
  guest.route.hold_next(Kind::kOutcome);
  std::future<int> code = sql.start(kRaise);
  eventually([&] { return guest.route.is_holding(); });
  host.checkpoint();
  const uint64_t all = host.replicator().log().size();
  host.kill();
  guest.route.cut();
  host.start(all);
  LONGS_EQUAL(codec::kLeadershipLost, code.get());
  LONGS_EQUAL(2, sql.number(kCounter));
}

TEST(HostChange, G13_the_outcome_is_known_if_the_log_begins_right_after_the_grant) {
  host.checkpoint();
  const uint64_t all = host.replicator().log().size();
  std::future<int> code = sql.propose(host, kRaiseAll);
  guest.route.close();
  host.kill();
  host.start(all);
  Session(host).run(kRaise);
  guest.route.reopen();
  LONGS_EQUAL(codec::kNotCommitted, code.get());
}

TEST(HostChange, G25_the_first_write_of_a_transaction_that_has_read_waits_for_the_next_host) {
  sql.run("BEGIN; SELECT v FROM counter");
  host.kill();
  std::atomic<bool> has_waited{false};
  const auto handler = [](void* flag, int) {
    *static_cast<std::atomic<bool>*>(flag) = true;
    std::this_thread::sleep_for(std::chrono::milliseconds(1));
    return 1;
  };
  sqlite3_busy_handler(sql.handle(), handler, &has_waited);
  std::future<int> code = sql.start("UPDATE counter SET v = v + 1; COMMIT");
  eventually([&] { return has_waited.load(); });
  host.start();
  LONGS_EQUAL(SQLITE_OK, code.get());
  LONGS_EQUAL(2, Session(host).number(kCounter));
}

TEST(HostChange, G54_a_schema_that_is_lost_with_the_host_was_never_seen) {
  Guest other(host);
  Session migration(other);
  sql.run(kCounter);
  std::future<int> lost = migration.propose(host, "ALTER TABLE counter ADD lost DEFAULT 100");
  sql.busy_timeout(2);
  eventually([&] {
    LONGS_EQUAL(SQLITE_BUSY, sql.attempt(kRaise));
    return guest.route.count(Kind::kGrant) != 0;
  });
  other.route.close(Code::kPoisoned);
  LONGS_EQUAL(codec::kLeadershipLost, lost.get());
  host.restart();
  Session(host).run("ALTER TABLE counter ADD kept DEFAULT 5");
  STRCMP_EQUAL("1|1||5\n", sql.rows("SELECT * FROM counter").c_str());
}

TEST(HostChange, G59_all_connections_see_what_one_wrote_through_the_new_host) {
  Session reader(guest);
  reader.run(kCounter);
  sql.run("BEGIN; UPDATE counter SET v = 7");
  host.restart();
  sql.run("COMMIT");
  LONGS_EQUAL(7, reader.number(kCounter));
}

TEST(HostChange, G59_a_host_that_was_silent_at_first_is_read_once_it_has_answered_a_commit) {
  sql.run("BEGIN; UPDATE counter SET v = 7");
  miss_the_new_host(*guest.node.access("app.db", 1));
  sql.run("COMMIT");
  LONGS_EQUAL(7, sql.number(kCounter));
}

TEST(HostChange, G59_a_host_that_was_silent_at_first_is_read_once_it_has_answered_a_barrier) {
  Session strict(guest, "&read=linearizable");
  miss_the_new_host(*guest.node.access("app.db", 1));
  Session(host).run(kRaise);
  LONGS_EQUAL(2, strict.number(kCounter));
}

TEST(HostChange, G59_the_old_memory_is_not_read_beside_a_host_that_refuses_the_guest) {
  sql.run(kCounter);
  guest.route.version++;
  host.restart();
  Session(host).run(kRaise);
  LONGS_EQUAL(codec::kSnapshotLost, sql.attempt(kCounter));
  STRCMP_CONTAINS("stop the programs that use the older version", sql.message().c_str());
  guest.route.version--;
  LONGS_EQUAL(2, sql.number(kCounter));
}

TEST(HostChange, G64_an_old_generation_is_freed_when_its_last_snapshot_ends) {
  const int before = pieces_of_shared_memory();
  Session idle(guest);
  idle.run(kCounter);
  sql.run("BEGIN; SELECT v FROM counter");
  guest.watch();
  for (int generation = 0; generation < 2; generation++) {
    host.restart();
    eventually(
        [&] { return host.lease_server().guest_count() == 1 && pieces_of_shared_memory() == before + 1; });
  }
  LONGS_EQUAL(20, sql.number(kSumOfAll));
  sql.run("COMMIT");
  eventually([&] { return pieces_of_shared_memory() == before; });
  LONGS_EQUAL(20, idle.number(kSumOfAll));
}

TEST(HostChange, G66_a_host_that_exits_finishes_its_leases_and_the_next_host_serves_the_queue) {
  Guest other(host);
  Session next(other);
  sql.run("BEGIN; UPDATE counter SET v = v + 1");
  std::future<int> code = next.start(kRaise);
  eventually([&] { return host.write_lock().queue_size().waiting == 1; });
  host.lease_server().leave(Clock::now());
  sql.run("COMMIT");
  host.lease_server().leave(far_deadline());
  LONGS_EQUAL(2, sql.number(kCounter));
  host.restart();
  LONGS_EQUAL(SQLITE_OK, code.get());
  LONGS_EQUAL(3, sql.number(kCounter));
  LONGS_EQUAL(1, other.route.count(Kind::kCommit));
}

TEST(HostChange, connections_of_a_guest_that_becomes_the_host_move_between_transactions) {
  Session reader(guest);
  reader.run("BEGIN; SELECT v FROM counter");
  sql.run("BEGIN; UPDATE t SET v = 2");
  host.restart();
  guest.node.supersede(host.node().access());
  sql.run("COMMIT");
  sql.run(kRaiseAll);
  LONGS_EQUAL(1, guest.route.count(Kind::kCommit));
  LONGS_EQUAL(20, reader.number(kSumOfAll));
  reader.run("COMMIT");
  LONGS_EQUAL(60, reader.number(kSumOfAll));
  LONGS_EQUAL(60, Session(guest).number(kSumOfAll));
  eventually([&] { return host.lease_server().guest_count() == 0; });
}

TEST(HostChange, a_call_is_not_sent_again_if_its_host_ends) {
  const Bytes request{1, 2, 3};
  guest.route.hold_next(Kind::kCall);
  const auto cut_when_sent = [&] {
    if (guest.route.is_holding()) guest.route.cut();
    return false;
  };
  CHECK_TRUE(guest.node.call(request, far_deadline(), cut_when_sent).status().code() == Code::kUnknown);
  host.restart();
  CHECK_TRUE(*guest.node.call(request, far_deadline()) == request);
  LONGS_EQUAL(2, guest.route.count(Kind::kCall));
}
