// Checkpoints wait for a program that has the database file open for reading, but within limits.

#include "vfs/database/copy_wait.h"

#include <fcntl.h>
#include <unistd.h>

#include "codec/base/io/copy_locks.h"
#include "codec/base/log/log_queue.h"
#include "tests/vfs/fixture.h"
#include "vfs/replica/log_applier.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

namespace {

// A descriptor as the preloaded library locks it.
class CopyingProgram {
 public:
  explicit CopyingProgram(const std::string& path, Deadline opened_at = Clock::now())
      : descriptor_(::open(path.c_str(), O_RDONLY | O_CLOEXEC)) {
    struct flock range {};
    range.l_type = F_RDLCK;
    range.l_start = copy_byte_at(opened_at.time_since_epoch() / std::chrono::microseconds(1));
    range.l_len = 1;
    LONGS_EQUAL(0, ::fcntl(descriptor_, F_OFD_SETLK, &range));
  }
  ~CopyingProgram() { ::close(descriptor_); }
  CopyingProgram(const CopyingProgram&) = delete;
  CopyingProgram& operator=(const CopyingProgram&) = delete;

 private:
  const int descriptor_;
};

}  // namespace

TEST_GROUP(CopyWait) {
  const TransactionLimits limits;
  const Deadline start = Clock::now();
  CopyWait wait{start};
  CopyWait::Facts facts{.now = start, .file_index = 7, .log_bytes = 1'000'000'000, .spare_bytes = UINT64_MAX};
};

TEST(CopyWait, it_ends_after_ten_minutes_and_begins_anew_when_the_file_has_changed) {
  CHECK_TRUE(wait.continues(facts, limits));
  facts.now = start + std::chrono::seconds(599);
  CHECK_TRUE(wait.continues(facts, limits));
  CHECK_TRUE(wait.ignored_until() < start);

  facts.now = start + std::chrono::seconds(600);
  CHECK_FALSE(wait.continues(facts, limits));
  CHECK_TRUE(wait.ignored_until() == facts.now);

  facts.file_index++;
  CHECK_TRUE(wait.continues(facts, limits));
}

TEST(CopyWait, it_ends_when_the_raft_log_has_grown_by_256_mb) {
  CHECK_TRUE(wait.continues(facts, limits));
  facts.log_bytes += 255'999'999;
  CHECK_TRUE(wait.continues(facts, limits));
  facts.log_bytes++;
  CHECK_FALSE(wait.continues(facts, limits));
}

TEST(CopyWait, it_ends_before_the_disk_is_full) {
  facts.spare_bytes = 20'000'000;
  CHECK_TRUE(wait.continues(facts, limits));
  facts.log_bytes += 10'000'000;
  CHECK_FALSE(wait.continues(facts, limits));
}

TEST(CopyWait, the_entries_that_an_earlier_host_has_kept_count) {
  facts.is_older_than_host = true;
  CHECK_FALSE(wait.continues(facts, limits));
}

TEST_GROUP(CopiedFile) {
  TemporaryDirectory directory;
  const std::string path = directory.path() + "/app.db";
  TestNode node{directory.path(), {}, {.copy_log_bytes = 100'000}};
  Sql sql{node};

  void setup() override {
    sql.run("CREATE TABLE t(x)");
    node.checkpoint();
  }

  // Commits a row, and returns whether the next checkpoint waits.
  bool waits_after_insert(uint64_t log_bytes) {
    sql.run("INSERT INTO t VALUES(1)");
    Database& database = node.database();
    const Result<DatabaseCheckpoint> done = database.checkpoint(
        database.committed().mark.index, Clock::now() + std::chrono::minutes(1), log_bytes);
    CHECK_TRUE(done.is_ok());
    CHECK_EQUAL(done->awaits_copy, database.file_lags());
    return done->awaits_copy;
  }
};

TEST(CopiedFile, a_descriptor_that_stays_open_is_ignored_with_one_warning_and_later_ones_are_not) {
  const CopyingProgram forgotten(path);
  (void)base::take_log();
  CHECK_TRUE(waits_after_insert(500'000));
  CHECK_TRUE(waits_after_insert(599'999));
  CHECK_TRUE(base::take_log().empty());

  CHECK_FALSE(waits_after_insert(600'000));
  const std::vector<std::string> lines = base::take_log();
  LONGS_EQUAL(1, lines.size());
  STRCMP_CONTAINS("checkpoints of app.db no longer wait", lines[0].c_str());
  CHECK_FALSE(waits_after_insert(600'000));
  CHECK_TRUE(base::take_log().empty());

  {
    const CopyingProgram later(path);
    CHECK_TRUE(waits_after_insert(600'000));
  }
  CHECK_FALSE(waits_after_insert(600'000));
}

TEST(CopiedFile, a_descriptor_from_before_the_start_is_charged_with_the_whole_log) {
  const CopyingProgram forgotten(path, Deadline());
  CHECK_FALSE(waits_after_insert(100'000));
}

TEST(CopiedFile, the_entries_of_other_databases_count_because_the_log_keeps_them_too) {
  const CopyingProgram forgotten(path);
  CHECK_TRUE(waits_after_insert(node.storage().applier().applied_bytes()));
  Sql(node, "other.db").run("CREATE TABLE t AS SELECT randomblob(200000)");
  node.checkpoint();
  CHECK_FALSE(node.database().file_lags());
}
