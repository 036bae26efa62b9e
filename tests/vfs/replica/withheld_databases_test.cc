// One file of a follower has a transaction that its other database lacks.
#include "vfs/replica/withheld_databases.h"

#include <filesystem>

#include "tests/vfs/replica/tenants.h"
#include "tests/vfs/sharing/machines.h"
#include "vfs/replica/repairer.h"

namespace dqlite::vfs::test {

TEST_GROUP_BASE(Withheld, HostAndGuest) {
  static constexpr const char* kRaiseOther = "UPDATE other SET v = v + 1";
  static constexpr const char* kOther = "SELECT v FROM other";

  Session writer{host};
  Machine follower{cluster};

  void setup() override {
    writer.attach("second");
    writer.run("CREATE TABLE second.other AS SELECT 1 AS v");
    host.checkpoint();
    follower.checkpoint();
  }
  void raise_both() {
    writer.run(std::string("BEGIN;") + kRaise + ";" + kRaiseOther + "; COMMIT");
  }
  // Returns true if the copy is withheld afterwards.
  bool fetch_second_again() {
    Database& second = follower.node().database("second.db");
    follower.replicator().set_other(&host.node().storage());
    follower.node().storage().database_set().quarantine(second, {Code::kCorrupt, "it differs"});
    eventually([&] { return !second.is_quarantined(); });
    return second.is_withheld();
  }
  void restart_with_one_newer_file() {
    follower.replicator().wait_idle();
    DatabaseSet::flush(follower.node().database("second.db"));
    follower.kill();
    follower.start_behind();
  }
};

TEST(Withheld, C5_a_file_with_part_of_a_transaction_is_not_read_before_the_log_has_the_rest) {
  raise_both();
  restart_with_one_newer_file();
  LONGS_EQUAL(1, Session(follower, "&timeout=10ms").number(kCounter));
  Session second(follower, "&timeout=10ms", "second.db");
  second.busy_timeout(0);
  LONGS_EQUAL(codec::kNoQuorum, second.attempt(kOther));
  STRCMP_CONTAINS("second.db is ahead", second.message().c_str());

  follower.follow();
  second.busy_timeout(kLongMs);
  LONGS_EQUAL(2, second.number(kOther));
  LONGS_EQUAL(2, Session(follower).number(kCounter));
}

TEST(Withheld, C5_a_file_that_returns_after_the_start_waits_for_a_shared_entry) {
  raise_both();
  const uint64_t shared = host.node().database().committed().mark.index;
  follower.replicator().wait_idle();
  DatabaseSet::flush(follower.node().database("second.db"));
  follower.kill();

  const std::string path = follower.directory() + "/second.db";
  std::filesystem::rename(path, path + ".away");
  const auto leave_unusable = [](DatabaseSet&, const std::vector<SharedDatabase>&) { return Status::ok(); };
  TestNode node(follower.directory(), {}, {}, posix_files(), 0, test_timings(), leave_unusable);
  node.storage().repairer().stop();
  std::filesystem::rename(path + ".away", path);
  CHECK(node.storage()
            .database_set()
            .reopen(*node.databases().find_name("second.db"), Members::kAlone)
            .is_ok());

  CHECK(node.database("second.db").readability().code() == Code::kBusy);
  node.storage().database_set().withheld().applied(shared);
  CHECK(node.database("second.db").readability().is_ok());
}

TEST(Withheld, a_newer_file_is_read_if_its_newer_transactions_changed_no_other_database) {
  raise_both();
  follower.checkpoint();
  writer.run(kRaiseOther);
  restart_with_one_newer_file();
  LONGS_EQUAL(3, Session(follower, "&timeout=10ms", "second.db").number(kOther));
}

TEST(Withheld, the_node_that_proposed_a_shared_entry_records_it_too) {
  raise_both();
  const uint64_t shared = host.node().database().committed().mark.index;
  writer.run(kRaise);
  host.checkpoint();
  CHECK_EQUAL(shared, last_shared_entry(host.node().database().committed().file->record()));
}

TEST(Withheld, C5_open_connections_wait_for_the_entries_after_a_snapshot_of_unequal_files) {
  Guest there(follower);
  Session in_host(follower, "&timeout=10ms", "second.db");
  Session in_guest(there, "", "second.db");
  LONGS_EQUAL(1, in_host.number(kOther));
  LONGS_EQUAL(1, in_guest.number(kOther));
  follower.fall_behind();
  raise_both();
  DatabaseSet::flush(host.node().database("second.db"));
  CHECK(finish_plain_stream(follower.node(), plain_stream_of(host.node())).is_ok());

  LONGS_EQUAL(1, Session(follower).number(kCounter));
  LONGS_EQUAL(codec::kSnapshotLost, in_host.attempt(kOther));
  const int waits = there.route.count(Kind::kWait);
  std::future<int> read = in_guest.start(kOther);
  eventually([&] { return there.route.count(Kind::kWait) > waits; });
  CHECK_FALSE(is_done(read));

  follower.follow();
  LONGS_EQUAL(SQLITE_OK, read.get());
  LONGS_EQUAL(2, in_host.number(kOther));
  LONGS_EQUAL(2, Session(follower).number(kCounter));
}

TEST(Withheld, C5_a_repaired_copy_waits_for_a_shared_entry) {
  follower.fall_behind();
  raise_both();
  CHECK(fetch_second_again());
  follower.follow();
  LONGS_EQUAL(2, Session(follower, "", "second.db").number(kOther));
}

TEST(Withheld, a_repaired_copy_waits_for_no_other_entry) {
  follower.fall_behind();
  writer.run(kRaiseOther);
  CHECK_FALSE(fetch_second_again());
}

TEST(Withheld, a_failed_installation_leaves_the_database_readable) {
  Database& second = follower.node().database("second.db");
  const auto fail = [&] {
    CHECK(second.is_withheld());
    return Status::unexplained(Code::kFull);
  };
  CheckpointRecord copy;
  copy.index = UINT32_MAX;
  CHECK(follower.node().storage().database_set().install_copy(second, copy, fail).code() == Code::kFull);
  CHECK(second.readability().is_ok());
}

}  // namespace dqlite::vfs::test
