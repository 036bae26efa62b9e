// A file replaces a database from every kind of process, at the cost of the pages that differ.

#include "vfs/access/page_restore.h"

#include <cstring>

#include "tests/vfs/sharing/machines.h"
#include "vfs/file/file_header.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP_BASE(PageRestore, HostAndGuest) {
  Machine follower{cluster};
  Guest far_guest{follower};
  Guest own_process{host};
  Session own{own_process};
  TemporaryDirectory elsewhere;
  std::string file;
  std::string rows;

  // Keeps the present state as the file that is restored.
  void back_up() {
    host.checkpoint();
    file = file_content(host.directory() + "/app.db");
    rows = dump(own);
  }
  void make_file(const std::string& script) {
    Sql plain(elsewhere.path() + "/plain.db");
    plain.run(script);
    rows = dump(plain);
    file = file_content(elsewhere.path() + "/plain.db");
  }
  Status read_file(uint32_t number, std::span<uint8_t> out) const {
    std::memcpy(out.data(), file.data() + (number - 1) * out.size(), out.size());
    return Status::ok();
  }
  Status try_restore(NodeAccess & node, const RestoreProgress& progress, int timeout_ms = kLongMs,
                     const std::string& name = "app.db") {
    const Bytes first_bytes(file.begin(), file.begin() + kFileHeaderSize);
    const FileHeader header = parse_file_header(first_bytes, file.size());
    const auto read = [this](uint32_t number, std::span<uint8_t> out) { return read_file(number, out); };
    DQLITE_TRY_VALUE(const DatabaseAccess database, node.access(name, kLongMs));
    return restore_pages(database, {header.page_size, header.page_count, read}, {timeout_ms}, progress)
        .status();
  }
  void restore(NodeAccess & node, const std::string& name = "app.db") {
    const Status restored = try_restore(
        node, [](uint32_t) { return true; }, kLongMs, name);
    STRCMP_EQUAL("", restored.message().c_str());
  }
  void check_restored(const std::string& name = "app.db") {
    follower.replicator().wait_idle();
    for (Process* process : std::array<Process*, 2>{&host, &far_guest}) {
      Session sql(*process, "", name);
      STRCMP_EQUAL(rows.c_str(), dump(sql).c_str());
      sql.check_integrity();
    }
  }
  std::array<NodeAccess*, 4> nodes() {
    return {&host.node().access(), &guest.node, &follower.node().access(), &far_guest.node};
  }
};

TEST(PageRestore, a_restore_waits_for_an_election) {
  back_up();
  own.run(kRaise);
  follower.replicator().begin_election_after(0);
  restore(follower.node().access());
  check_restored();
}

TEST(PageRestore, only_the_pages_that_differ_become_frames) {
  own.fill("large", 200);
  for (NodeAccess* node : nodes()) {
    back_up();
    own.run(kRaise);
    host.checkpoint();
    restore(*node);
    check_restored();
    CHECK_EQUAL(2U, host.node().database().wal_size().frames);  // page 1 and the counter
  }
}

TEST(PageRestore, a_database_shrinks_and_grows_again) {
  back_up();
  const std::pair small(file, rows);
  own.fill("large", 200);
  back_up();
  const std::pair large(file, rows);

  for (NodeAccess* node : nodes()) {
    for (const auto& state : {small, large}) {
      std::tie(file, rows) = state;
      restore(*node);
      check_restored();
    }
  }
}

TEST(PageRestore, an_open_connection_sees_another_schema_with_the_same_cookie) {
  const std::string cookie = own.value("PRAGMA schema_version");
  own.run(kCounter);
  make_file("CREATE TABLE other(x); INSERT INTO other VALUES(7); PRAGMA schema_version = " + cookie);
  restore(guest.node);
  CHECK_EQUAL(SQLITE_ERROR, own.attempt(kCounter));
  LONGS_EQUAL(7, own.number("SELECT x FROM other"));
}

TEST(PageRestore, a_database_without_pages_gets_the_page_size_of_the_file) {
  make_file("PRAGMA page_size = 1024; CREATE TABLE other(x); INSERT INTO other VALUES(randomblob(9000))");
  const Session empty(guest, "", "new.db");
  restore(guest.node, "new.db");
  check_restored("new.db");
}

TEST(PageRestore, another_page_size_is_refused) {
  make_file("PRAGMA page_size = 1024; CREATE TABLE other(x)");
  CHECK(try_restore(guest.node, [](uint32_t) { return true; }).code() == Code::kRefused);
  own.run(kRaise);
}

TEST(PageRestore, a_cancellation_up_to_the_commit_changes_nothing_and_frees_the_lock) {
  make_file("CREATE TABLE other(x)");
  for (NodeAccess* node : nodes()) {
    for (const uint32_t last : {0U, 2U}) {
      CHECK(try_restore(*node, [last](uint32_t done) { return done != last; }).code() == Code::kBusy);
      own.run(kRaise);
    }
  }
  LONGS_EQUAL(9, own.number(kCounter));
}

TEST(PageRestore, it_times_out_behind_an_open_write_transaction) {
  back_up();
  own.run("BEGIN IMMEDIATE");
  for (NodeAccess* node : nodes()) {
    const Status restored = try_restore(
        *node, [](uint32_t) { return true; }, 10);
    CHECK(restored.code() == Code::kTimeout);
  }
  own.run("COMMIT");
}

TEST(PageRestore, a_commit_of_another_writer_after_the_comparison_is_not_mixed_with_the_file) {
  back_up();
  own.run(kRaiseAll);
  const auto page_count = static_cast<uint32_t>(file.size() / 4096);
  const Status restored = try_restore(guest.node, [&](uint32_t done) {
    if (done != page_count) return true;
    guest.route.close();  // ends the lease
    own.run(kRaise);
    guest.route.reopen();
    return true;
  });

  CHECK(restored.code() == Code::kNotCommitted);
  LONGS_EQUAL(2, own.number(kCounter));
  LONGS_EQUAL(40, own.number(kSumOfAll));
}

TEST(PageRestore, it_continues_with_the_next_host_if_the_last_one_left_a_proposal) {
  back_up();
  const DatabaseAccess database = std::move(*guest.node.access("app.db", kLongMs));
  Guest other(host);
  Session writer(other);
  std::future<int> lost = writer.propose(host, kRaise);
  other.route.close(Code::kPoisoned);
  lost.get();
  host.restart();

  const auto read = [this](uint32_t number, std::span<uint8_t> out) { return read_file(number, out); };
  const RestoreSource source{4096, static_cast<uint32_t>(file.size() / 4096), read};
  CHECK_TRUE(restore_pages(database, source, {kLongMs}, [](uint32_t) { return true; }).is_ok());
}
