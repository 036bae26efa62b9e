// The codes that applications see, and the messages that go with them.

#include "vfs/sqlite/error_codes.h"

#include <cerrno>
#include <cstdarg>
#include <utility>

#include "codec/base/log/log_queue.h"
#include "tests/vfs/fixture.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

namespace {

std::vector<std::string> logged_errors;

void record_logged_error(int, const char* format, ...) {
  char line[64];
  va_list arguments;
  va_start(arguments, format);
  sqlite3_vsnprintf(sizeof line, line, format, arguments);
  va_end(arguments);
  logged_errors.emplace_back(line);
}

}  // namespace

TEST_GROUP(ErrorCodes) {
  TemporaryDirectory directory;

  void setup() override {
    TestProvider::instance();
  }
};

TEST(ErrorCodes, the_numbers_are_fixed) {
  CHECK_EQUAL(8 | 40 << 8, codec::kNotLeader);
  CHECK_EQUAL(5 | 40 << 8, codec::kNoQuorum);
  CHECK_EQUAL(10 | 41 << 8, codec::kLeadershipLost);
  CHECK_EQUAL(10 | 42 << 8, codec::kNotCommitted);
  CHECK_EQUAL(10 | 43 << 8, codec::kNodeFailed);
  CHECK_EQUAL(10 | 44 << 8, codec::kSnapshotLost);
  CHECK_EQUAL(10 | 45 << 8, codec::kReadUnconfirmed);
  CHECK_EQUAL(14 | 40 << 8, codec::kDropped);
}

TEST(ErrorCodes, a_message_belongs_to_its_connection_and_else_to_the_process) {
  TestNode node(directory.path());
  Sql one(node);
  Sql two(node);
  report_error(nullptr, SQLITE_CANTOPEN, "of the process");
  report_error(one.handle(), codec::kNotLeader, "of the first");
  STRCMP_EQUAL("of the first", last_error(one.handle()).c_str());
  STRCMP_EQUAL("of the process", last_error(two.handle()).c_str());
  report_error(one.handle(), codec::kNotLeader, "newer");
  STRCMP_EQUAL("newer", last_error(one.handle()).c_str());
  forget_errors(one.handle());
  STRCMP_EQUAL("of the process", last_error(one.handle()).c_str());
}

TEST(ErrorCodes, an_open_that_failed_later_is_the_newest_failure_of_every_connection) {
  TestNode node(directory.path());
  Sql one(node);
  report_error(one.handle(), codec::kNotLeader, "older");
  report_error(nullptr, SQLITE_CANTOPEN, "of an ATTACH");
  STRCMP_EQUAL("of an ATTACH", last_error(one.handle()).c_str());
  report_error(one.handle(), codec::kNotLeader, "newest");
  STRCMP_EQUAL("newest", last_error(one.handle()).c_str());
}

TEST(ErrorCodes, a_failure_does_not_report_the_errno_of_an_earlier_system_call) {
  TestNode node(directory.path());
  Sql sql(node, "app.db", "&read=linearizable");
  sql.run("CREATE TABLE t(x); SELECT * FROM t");
  node.cluster().at_barrier([] {
    errno = ENOTCONN;
    return Status(Code::kNoQuorum, "there is no leader");
  });
  CHECK_EQUAL(codec::kReadUnconfirmed, sql.attempt("SELECT * FROM t"));
  CHECK_EQUAL(0, sqlite3_system_errno(sql.handle()));
}

TEST(ErrorCodes, V_D12_lines_of_the_nodes_threads_wait_for_an_application_thread) {
  sqlite3_api_routines listening = *sqlite3_api;
  listening.log = record_logged_error;
  pass_on_log_lines();

  const sqlite3_api_routines* const api = sqlite3_api;
  set_sqlite_api(&listening);
  std::thread([] {
    for (int i = 0; i < 1000; i++) base::queue_log("line " + std::to_string(i));
  }).join();
  const size_t early_count = logged_errors.size();
  pass_on_log_lines();
  pass_on_log_lines();
  set_sqlite_api(api);

  // The queue keeps the newest lines, and passes each on once.
  const std::vector<std::string> lines = std::exchange(logged_errors, {});
  LONGS_EQUAL(0, early_count);
  LONGS_EQUAL(256, lines.size());
  for (size_t i = 0; i < lines.size(); i++) CHECK(lines[i] == "dqlite: line " + std::to_string(744 + i));
}
