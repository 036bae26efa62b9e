// What a guest reads while its host lives: in the shared memory, in the file, and by message.

#include <unistd.h>

#include "tests/vfs/replica/sent_snapshot.h"
#include "tests/vfs/sharing/machines.h"
#include "vfs/sharing/mapping.h"
#include "vfs/sharing/publisher.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP_BASE(GuestRead, HostAndGuest) {
  // A row fills a page.
  static constexpr const char* kCreateLarge =
      "CREATE TABLE large AS WITH RECURSIVE n(id) AS (SELECT 1 UNION ALL SELECT id + 1 FROM n LIMIT 1000) "
      "SELECT id, randomblob(3900) FROM n";

  Session own{host};
  Session sql{guest};

  // Takes a snapshot, and reads nothing of the table t.
  void begin() {
    sql.run("BEGIN; SELECT v FROM counter");
  }
  int questions() {
    return guest.route.count(Kind::kRead);
  }
  void keep_frames_out_of_the_file() {
    host.replicator().hold_durable(1);
  }
  void discard(const std::string& text) {
    std::future<int> code = own.propose(host, text);
    host.lead();
    LONGS_EQUAL(codec::kNotCommitted, code.get());
  }
};

TEST(GuestRead, frames_and_the_file_are_read_without_a_message) {
  guest.route.freeze();
  for (int round = 2; round < 6; round++) {
    own.run(kRaiseAll);
    if (round % 2 == 0) host.checkpoint();
    LONGS_EQUAL(20 * round, sql.number(kSumOfAll));
  }
  CHECK_FALSE(guest.route.is_holding());
}

TEST(GuestRead, a_proposal_is_shown_only_when_it_is_committed) {
  std::future<int> code = own.propose(host, kRaise);
  LONGS_EQUAL(1, sql.number(kCounter));
  host.replicator().resume();
  LONGS_EQUAL(SQLITE_OK, code.get());
  LONGS_EQUAL(2, sql.number(kCounter));
}

TEST(GuestRead, G3_a_state_cannot_be_held_once_there_is_a_newer_one) {
  const std::shared_ptr<Mapping> mapping = *guest.node.map("app.db", 0, far_deadline());
  const Mapping::Slot slot = Mapping::take_slot(mapping);
  PublishedState state = mapping->state();
  own.run(kRaise);
  CHECK_FALSE(mapping->hold(*slot, state, state.newest.sequence));
  state = mapping->state();
  host.checkpoint();
  CHECK_FALSE(mapping->hold(*slot, state, state.newest.sequence));
  state = mapping->state();
  CHECK_TRUE(mapping->hold(*slot, state, state.newest.sequence));
}

TEST(GuestRead, G4_a_snapshot_outlasts_the_ring_slots_of_its_frames) {
  begin();
  own.fill("wide", 500);
  own.run(kRaiseAll);
  for (size_t written = 0; written <= Published::kFrameBytes; written += 500 * 4096)
    own.run("UPDATE wide SET v = v + 1");
  host.checkpoint();
  LONGS_EQUAL(20, sql.number(kSumOfAll));
  CHECK(questions() > 0);
}

TEST(GuestRead, G4_what_is_kept_for_a_guest_is_named_and_goes_with_its_link) {
  host.checkpoint();
  begin();
  own.run(kRaiseAll);
  host.checkpoint();
  Database& database = host.node().database();
  CHECK(database.versions().kept_bytes() > 0);
  STRCMP_CONTAINS("a read transaction in the guest", database.long_wait(far_deadline()).c_str());
  LONGS_EQUAL(1, host.lease_server().guest_count());
  guest.route.cut();
  eventually([&] { return host.lease_server().guest_count() == 0; });
  LONGS_EQUAL(0, database.versions().kept_bytes() + database.wal_size().all_bytes);
  LONGS_EQUAL(codec::kSnapshotLost, sql.attempt(kSumOfAll));
}

TEST(GuestRead, G5_a_writer_gets_no_frame_that_has_the_sequence_of_a_discarded_one) {
  std::future<int> lost = own.propose(host, "UPDATE t SET v = 100");
  sql.run("BEGIN; UPDATE counter SET v = 7");
  host.lead();
  LONGS_EQUAL(codec::kNotCommitted, lost.get());
  own.run("UPDATE t SET v = 3");
  LONGS_EQUAL(codec::kNotCommitted, sql.attempt("UPDATE counter SET v = (SELECT sum(v) FROM t)"));
  LONGS_EQUAL(60, sql.number(kSumOfAll));
  LONGS_EQUAL(1, sql.number(kCounter));
}

TEST(GuestRead, G5_discarded_pages_do_not_stay_in_the_cache_of_SQLite) {
  std::future<int> lost = own.propose(host, "UPDATE t SET v = 100");
  sql.run("BEGIN IMMEDIATE");
  LONGS_EQUAL(2000, sql.number(kSumOfAll));
  host.lead();
  LONGS_EQUAL(codec::kNotCommitted, lost.get());
  own.run("UPDATE t SET v = 3");
  LONGS_EQUAL(codec::kNotCommitted, sql.attempt("COMMIT"));
  LONGS_EQUAL(60, sql.number(kSumOfAll));
}

TEST(GuestRead, G5_a_committed_snapshot_outlasts_more_discards_than_are_remembered) {
  begin();
  for (size_t i = 0; i < Published::kStates + 2; i++) discard(kRaise);
  LONGS_EQUAL(20, sql.number(kSumOfAll));
}

TEST(GuestRead, G5_a_host_that_stops_while_it_discards_frames_leaves_a_readable_state) {
  std::future<int> code = own.propose(host, kRaise);
  const int descriptor = [&] {
    Database& database = host.node().database();
    MutexLock lock(database.mutex());
    return static_cast<Publisher&>(*database.readers().observer()).descriptor();
  }();
  const Result<SharedMemory> memory = SharedMemory::map(HeldDescriptor(::dup(descriptor)), sizeof(Published));
  memory->as<Published>().last_kept[1] = host.node().database().committed().mark.sequence;
  memory->as<Published>().discards = 1;
  const Result<DatabaseAccess> access = guest.node.access("app.db", kLongMs);
  const DatabaseView view = access->state->begin_write(far_deadline());
  std::vector<uint32_t> pages;
  const bool is_readable = access->state->page_numbers(view.backfill, view.mark.sequence, pages);
  host.lead();
  CHECK_TRUE(is_readable);
}

TEST(GuestRead, G6_pages_that_checkpoints_overwrite_or_cut_off_are_read_as_they_were) {
  host.checkpoint();
  begin();
  for (const char* change :
       {kRaiseAll, "DELETE FROM t; VACUUM", "INSERT INTO t VALUES(1, 9, zeroblob(50000))"}) {
    own.run(change);
    host.checkpoint();
    sql.run("PRAGMA shrink_memory");
    LONGS_EQUAL(20, sql.number(kSumOfAll));
  }
  sql.run("COMMIT");
  LONGS_EQUAL(9, sql.number(kSumOfAll));
}

TEST(GuestRead, G6_a_page_of_the_file_with_a_wrong_hash_is_not_shown) {
  own.run("UPDATE counter SET x = randomblob(100)");
  host.checkpoint();
  corrupt_byte(host.directory() + "/app.db", 2 * 4096 - 1);
  LONGS_EQUAL(SQLITE_IOERR_READ, sql.attempt(kCounter));
  STRCMP_CONTAINS("page 2", sql.message().c_str());
}

TEST(GuestRead, G6_a_scan_that_reads_ahead_sees_its_own_snapshot) {
  own.fill("wide", 100);
  host.checkpoint();
  begin();
  own.run("UPDATE wide SET v = 0 WHERE id = 70");
  host.checkpoint();
  LONGS_EQUAL(100, sql.number("SELECT sum(v) FROM wide"));
  LONGS_EQUAL(1, questions());

  sql.run("COMMIT");
  LONGS_EQUAL(99, sql.number("SELECT sum(v) FROM wide"));
}

TEST(GuestRead, G56_only_the_pages_that_a_checkpoint_wrote_cost_a_message) {
  host.checkpoint();
  begin();
  own.run("UPDATE t SET v = 0 WHERE id = 7");
  host.checkpoint();
  LONGS_EQUAL(20, sql.number(kSumOfAll));
  LONGS_EQUAL(1, questions());
}

TEST(GuestRead, a_transaction_with_more_frames_than_the_ring_has_is_read_by_message) {
  keep_frames_out_of_the_file();
  Session writer(guest, "&page_size=512", "small.db");
  writer.fill("t", 20);
  writer.fill("wide", 1, Published::kFrames * 512);
  Session reader(guest, "", "small.db");
  reader.run("BEGIN; SELECT v FROM t WHERE id = 1");
  writer.run("UPDATE t SET v = 0 WHERE id = 20");
  reader.run("UPDATE t SET v = 0 WHERE id = 10");  // finds pages by their numbers from here on
  LONGS_EQUAL(18, reader.number(kSumOfAll));
  reader.run("COMMIT");
  CHECK(questions() > 0);
}

TEST(GuestRead, frames_in_a_spill_file_are_read_by_message) {
  host.node().databases().limits().memory_bytes = 0;
  Session(guest).run(kRaiseAll);
  LONGS_EQUAL(40, sql.number(kSumOfAll));
  CHECK(questions() > 0);
}

TEST(GuestRead, a_scan_fetches_many_spilled_frames_with_one_message) {
  keep_frames_out_of_the_file();
  host.node().databases().limits().memory_bytes = 0;
  Session(guest).run(kCreateLarge);
  LONGS_EQUAL(1000 * 1001 / 2, sql.number("SELECT sum(id) FROM large"));
  CHECK(questions() > 10 && questions() < 100);
  sql.check_integrity();
}

TEST(GuestRead, a_run_of_frames_serves_only_the_epoch_in_which_it_was_fetched) {
  FrameRun run;
  run.assign(1, 10, {PageImage(5, nullptr), PageImage(6, nullptr)});
  LONGS_EQUAL(6, run.find(1, 11)->number);
  CHECK(run.find(2, 11) == nullptr);
  CHECK(run.find(1, 9) == nullptr);
  CHECK(run.find(1, 12) == nullptr);

  LONGS_EQUAL(4, run.frames_to_follow(12, 4096));
  LONGS_EQUAL(2, run.frames_to_follow(12, 65536));
  LONGS_EQUAL(0, run.frames_to_follow(20, 4096));
}

TEST(GuestRead, a_link_that_broke_is_replaced_for_the_next_snapshot) {
  host.node().databases().limits().memory_bytes = 0;
  Session(host).run(kRaiseAll);
  guest.route.cut();
  eventually([&] { return guest.node.watch_host(Clock::now()) && sql.attempt(kSumOfAll) == SQLITE_OK; });
  LONGS_EQUAL(40, sql.number(kSumOfAll));
}

TEST(GuestRead, a_late_answer_is_not_taken_for_the_next_one) {
  Session(host, "", "other.db").fill("t", 3);
  guest.route.hold_next(Kind::kDone);
  CHECK_TRUE(guest.node.map("app.db", 0, Clock::now()).status().code() == Code::kTimeout);
  eventually([&] { return guest.route.is_holding(); });
  guest.route.release();
  LONGS_EQUAL(3, Session(guest, "", "other.db").number(kSumOfAll));
}

TEST(GuestRead, the_smallest_and_the_largest_pages_go_through_a_VACUUM_and_a_checkpoint) {
  for (const std::string size : {"512", "65536"}) {
    Session reader(guest, "", size);
    Session writer(guest, "&page_size=" + size, size);
    writer.fill("t", 200);
    LONGS_EQUAL(200, reader.number(kSumOfAll));
    writer.run("DELETE FROM t WHERE id > 50; VACUUM");
    STRCMP_EQUAL("0", writer.value("PRAGMA wal_checkpoint(TRUNCATE)").c_str());
    LONGS_EQUAL(0, host.node().database(size).wal_size().frames);
    LONGS_EQUAL(50, reader.number(kSumOfAll));
    CHECK_EQUAL(size, reader.value("PRAGMA page_size"));
    reader.check_integrity();
  }
}

TEST(GuestRead, G39_a_quarantined_copy_is_refused_and_the_one_that_replaces_it_is_read) {
  own.run("UPDATE t SET x = randomblob(3000)");  // in no cache of this process
  Machine follower(cluster);
  follower.checkpoint();
  follower.fall_behind();
  Guest there(follower);
  Session old(there);
  Session reader(there);
  old.run("BEGIN; SELECT v FROM counter");
  reader.run(kCounter);
  follower.node().database().quarantine("it differs");
  LONGS_EQUAL(codec::kSnapshotLost, reader.attempt(kCounter));
  STRCMP_CONTAINS("it differs", reader.message().c_str());

  own.run(kRaiseAll);
  host.checkpoint();
  CHECK_TRUE(receive(follower.node(), snapshot_of(host.node())).is_ok());
  LONGS_EQUAL(40, reader.number(kSumOfAll));
  LONGS_EQUAL(codec::kSnapshotLost, old.attempt(kSumOfAll));
}

TEST(GuestRead, an_open_succeeds_while_the_copy_is_replaced_and_its_reads_can_be_retried) {
  host.checkpoint();
  std::optional<Session> late;
  (void)host.node().database().versions().replace([&](const std::function<void()>& before_copy) {
    before_copy();
    late.emplace(host);
    LONGS_EQUAL(SQLITE_OK, late->open_result());
    LONGS_EQUAL(codec::kSnapshotLost, late->attempt(kCounter));
    return Status::unexplained(Code::kFull);
  });
  LONGS_EQUAL(1, late->number(kCounter));
}

TEST(GuestRead, a_linearizable_read_has_the_host_ask_the_leader) {
  Session strict(guest, "&read=linearizable");
  strict.run(kCounter);
  host.replicator().at_barrier([this] {
    own.attempt(kRaise);
    return Status::ok();
  });
  LONGS_EQUAL(2, strict.number(kCounter));
  host.replicator().at_barrier([] { return Status(Code::kNoQuorum, "no majority"); });
  LONGS_EQUAL(codec::kReadUnconfirmed, strict.attempt(kCounter));
  STRCMP_CONTAINS("no majority", strict.message().c_str());
}

TEST(GuestRead, a_database_whose_data_have_not_arrived_is_not_shown_as_empty) {
  host.replicator().await_first_state(true);
  Session early(guest, "", "other.db");
  early.busy_timeout(0);
  LONGS_EQUAL(codec::kNoQuorum, early.attempt("SELECT * FROM sqlite_schema"));
  host.replicator().await_first_state(false);
  Session(host, "", "other.db").fill("t", 3);
  LONGS_EQUAL(3, early.number(kSumOfAll));
}

TEST(GuestRead, a_stopped_guest_reads_only_locally_and_does_not_write) {
  Session local(guest, "&read=local");
  sql.run("BEGIN; UPDATE counter SET v = 7");
  guest.node.stop();
  LONGS_EQUAL(codec::kNotCommitted, sql.attempt("COMMIT"));
  LONGS_EQUAL(codec::kNodeFailed, sql.attempt(kRaise));
  LONGS_EQUAL(codec::kReadUnconfirmed, sql.attempt(kCounter));
  LONGS_EQUAL(1, local.number(kCounter));
  own.run(kRaise);
  eventually([&] { return host.lease_server().guest_count() == 0; });
}
