// Transactions of a follower that are too large for a proposal. `host` leads.

#include "codec/checksum.h"
#include "codec/page_diff.h"
#include "tests/vfs/sharing/machines.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP_BASE(EncodedPages, HostAndGuest) {
  Machine follower{cluster};
  Guest far_guest{follower};
  Session own{host};

  // Creates 100 pages that only a difference makes smaller.
  void make_noise() {
    own.fill("noise", 100);
    own.run("UPDATE noise SET x = randomblob(3000), v = 2");
    follower.replicator().wait_idle();
  }
  size_t log_bytes() {
    size_t bytes = 0;
    for (const LogEntry& entry : host.replicator().log()) bytes += entry.payload ? entry.payload->size() : 0;
    return bytes;
  }
  // The log has the bytes that the leader would send for the same transaction.
  void check_compact(Session & sql, const std::string& transaction) {
    const size_t sent_before = follower.route.bytes(Kind::kPages);
    const size_t logged_before = log_bytes();
    sql.run(transaction);
    const size_t sent = follower.route.bytes(Kind::kPages) - sent_before;
    CHECK_COMPARE(sent, >, size_t{0});
    CHECK_COMPARE(2 * sent, <=, 3 * (log_bytes() - logged_before));
  }
  // Sends `pages` under a member's lease, and commits them. kIo: the link was closed.
  Code commit(sharing::Pages pages) {
    const std::unique_ptr<Link> link = std::move(*follower.route.dial(far_deadline()));
    const auto ask = [&](const auto& request) {
      (void)link->send(request, far_deadline());
      Result<sharing::Frame> frame = link->receive(far_deadline());
      while (frame && frame->kind == Kind::kWaiting) frame = link->receive(far_deadline());
      return frame;
    };
    pages.lease = sharing::decode<sharing::Grant>(*ask(sharing::Acquire{"app.db", kLongMs}))->lease;
    link->queue(pages);
    const CommitMark tip = host.node().database().tip().mark;
    const Result<sharing::Frame> answer = ask(sharing::Commit{
        {{pages.lease, tip.checksum, tip.page_count, tip.page_count}}, kLongMs, codec::kNameBit});
    return (answer ? sharing::decode<sharing::Outcome>(*answer).status() : answer.status()).code();
  }
};

TEST(EncodedPages, an_import_and_an_update_take_little_more_than_their_log_entries) {
  own.run("CREATE TABLE item(id INTEGER PRIMARY KEY, name); CREATE INDEX item_name ON item(name)");
  make_noise();
  for (Process* process : std::array<Process*, 2>{&follower, &far_guest}) {
    Session sql(*process);
    sql.run("PRAGMA cache_size = 10");  // SQLite writes pages more than once
    check_compact(sql,
                  "WITH RECURSIVE k(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM k WHERE i < 3000) "
                  "INSERT INTO item(name) SELECT printf('%d of the items%90s', i * 7919 % 3001, '') FROM k");
    check_compact(sql, "UPDATE noise SET v = v + 1");
  }
  LONGS_EQUAL(6000, own.number("SELECT count(*) FROM item"));
  LONGS_EQUAL(400, own.number("SELECT sum(v) FROM noise"));
  own.check_integrity();
}

TEST(EncodedPages, a_retry_whose_base_is_gone_learns_that_it_was_committed) {
  make_noise();
  Session sql(follower);
  follower.route.hold_next(Kind::kOutcome);
  std::future<int> code = sql.start("UPDATE noise SET v = v + 1");
  eventually([&] { return follower.route.is_holding(); });
  own.run("UPDATE noise SET x = randomblob(3000)");
  follower.route.cut();
  LONGS_EQUAL(SQLITE_OK, code.get());
  LONGS_EQUAL(300, own.number("SELECT sum(v) FROM noise"));
}

TEST(EncodedPages, differences_from_a_base_that_the_leader_has_left_are_not_committed) {
  make_noise();
  Session sql(follower, "&idle=1ms");
  sql.run("BEGIN; UPDATE noise SET v = v + 1");
  follower.fall_behind();
  own.run("UPDATE noise SET x = randomblob(3000)");
  LONGS_EQUAL(codec::kNotCommitted, sql.attempt("COMMIT"));
  STRCMP_CONTAINS("lost the write lock", sql.message().c_str());
  LONGS_EQUAL(200, own.number("SELECT sum(v) FROM noise"));
}

TEST(EncodedPages, malformed_pages_commit_nothing) {
  const uint64_t hash = codec::page_hash(2, **host.node().database().tip_page(2));
  const auto unchanged = static_cast<uint32_t>(codec::PageForm::kDifference);
  const auto pages = [](uint32_t page_size, size_t count, const sharing::Pages::Encoded& page) {
    return sharing::Pages{.database = "app.db", .page_size = page_size, .encoded = {count, page}};
  };
  const size_t logged = log_bytes();
  CHECK_TRUE(commit(pages(4096, 1, {2, unchanged, hash + 1})) == Code::kBusy);
  CHECK_TRUE(commit(pages(4096, 1, {2, 99, hash})) == Code::kBusy);
  CHECK_TRUE(commit(pages(512, 1, {2, unchanged, hash})) == Code::kBusy);
  CHECK_TRUE(commit(pages(4096, 1, {0, unchanged, hash})) == Code::kIo);
  CHECK_TRUE(commit(pages(4095, 1, {2, unchanged, hash})) == Code::kIo);
  CHECK_TRUE(commit(pages(4096, 65, {2, unchanged, hash})) == Code::kIo);
  LONGS_EQUAL(logged, log_bytes());
  CHECK_TRUE(commit(pages(4096, 64, {2, unchanged, hash})) == Code::kOk);
}
