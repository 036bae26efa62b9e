// A scan reads several pages with one call, and still checks each of them.

#include "tests/vfs/fixture.h"
#include "tests/vfs/forwarding_files.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

namespace {

// The calls and bytes of the test's own thread, since the node's threads read the file too.
struct OwnReads {
  size_t calls = 0;
  size_t bytes = 0;
};
thread_local OwnReads own_reads;

class ReadCountingFile final : public ForwardingFile {
 public:
  using ForwardingFile::ForwardingFile;

  Result<size_t> read(uint64_t offset, std::span<uint8_t> out) override {
    own_reads.calls++;
    own_reads.bytes += out.size();
    return ForwardingFile::read(offset, out);
  }
};

class ReadCountingFiles final : public ForwardingFiles {
 public:
  Result<std::shared_ptr<DataFile>> open_database(const std::string& path, bool create) override {
    DQLITE_TRY_VALUE(std::shared_ptr<DataFile> file, ForwardingFiles::open_database(path, create));
    return std::shared_ptr<DataFile>(std::make_shared<ReadCountingFile>(std::move(file)));
  }
};

}  // namespace

// Each of the 400 rows has a page of its own.
TEST_GROUP(ReadAhead) {
  TemporaryDirectory directory;
  ReadCountingFiles files;
  TestNode node{directory.path(), {}, {}, files};

  void setup() override {
    Sql(node).run(
        "CREATE TABLE t(id INTEGER PRIMARY KEY, v, x);"
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 400) "
        "INSERT INTO t SELECT i, 1, randomblob(3000) FROM n");
    node.checkpoint();
    own_reads = {};
  }
};

TEST(ReadAhead, a_scan_reads_runs_of_pages) {
  STRCMP_EQUAL("400", Sql(node).value("SELECT sum(v) FROM t").c_str());
  CHECK(own_reads.calls < 100);
}

TEST(ReadAhead, a_short_scan_reads_only_its_pages) {
  STRCMP_EQUAL("10", Sql(node).value("SELECT sum(v) FROM t WHERE id BETWEEN 101 AND 110").c_str());
  CHECK(own_reads.bytes <= own_reads.calls * 4096);
}

TEST(ReadAhead, a_run_of_an_earlier_state_is_not_shown) {
  Sql sql(node);
  STRCMP_EQUAL("100", sql.value("SELECT sum(v) FROM t WHERE id <= 100").c_str());
  Sql(node).run("UPDATE t SET v = 2");
  node.checkpoint();
  // Only the pages of the last run are read in a long enough sequence.
  STRCMP_EQUAL("38", sql.value("SELECT sum(v) FROM t WHERE id BETWEEN 82 AND 100").c_str());
}

TEST(ReadAhead, an_old_snapshot_does_not_see_a_checkpoint) {
  Sql old(node);
  old.run("BEGIN; SELECT v FROM t WHERE id = 1");
  Sql(node).run("UPDATE t SET v = 2 WHERE id % 3 = 0");
  node.checkpoint();
  STRCMP_EQUAL("400", old.value("SELECT sum(v) FROM t").c_str());
}

TEST(ReadAhead, a_corrupt_page_in_a_run_is_reported) {
  corrupt_byte(directory.path() + "/app.db", 200 * 4096 - 1);
  Sql sql(node);
  LONGS_EQUAL(SQLITE_IOERR_READ, sql.attempt("SELECT sum(v) FROM t"));
  STRCMP_CONTAINS("page 200", sql.message().c_str());
}
