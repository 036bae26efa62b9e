// A node opens an existing file for the first time, after its program was killed in the middle of a write.
#include "vfs/sqlite/stock_recovery.h"

#include <algorithm>
#include <cstring>
#include <filesystem>
#include <fstream>

#include "tests/vfs/fixture.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

namespace {

constexpr char kManyRows[] =
    "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 500) "
    "INSERT INTO many SELECT hex(randomblob(300)) FROM n";

// A program's database, and the node's directory, to which the files are copied as a power failure would
// leave them.
struct FoundFiles {
  TemporaryDirectory elsewhere;
  TemporaryDirectory directory;
  const std::string before = elsewhere.path() + "/before.db";
  const std::string path = directory.path() + "/app.db";

  void copy(const std::string& suffix) const {
    if (std::filesystem::exists(before + suffix)) std::filesystem::copy_file(before + suffix, path + suffix);
  }
  void cut_off(const std::string& sql) const {
    Sql program(before);
    program.run(sql);
    for (const char* suffix : {"", "-wal", "-journal"}) copy(suffix);
  }

  // Opens the file with a new node, and returns the rows that it finds.
  [[nodiscard]] std::string adopted_rows() const {
    TestNode node(directory.path());
    Sql sql(node);
    STRCMP_EQUAL("ok", sql.value("PRAGMA integrity_check").c_str());
    sql.run("INSERT INTO t VALUES('new')");
    CHECK_FALSE(std::filesystem::exists(path + "-wal"));
    CHECK_FALSE(std::filesystem::exists(path + "-journal"));
    return sql.rows("SELECT x FROM t");
  }

  // Returns the message with which the open is refused. The files must not have changed.
  [[nodiscard]] std::string refusal() const {
    const std::string file = file_content(path);
    const std::string wal = file_content(path + "-wal");
    TestNode node(directory.path());
    Sql sql("file:" + path + "?vfs=dqlite");
    CHECK_EQUAL(SQLITE_CANTOPEN, sql.open_result() & 0xff);
    CHECK_TRUE(file == file_content(path));
    CHECK_TRUE(wal == file_content(path + "-wal"));
    return sql.message();
  }
};

}  // namespace

TEST_GROUP(StockRecovery){};

TEST(StockRecovery, B8_a_file_in_wal_mode_whose_program_crashed_is_adopted_with_all_its_rows) {
  for (const char* setting :
       {"page_size = 512", "page_size = 65536", "auto_vacuum = incremental", "encoding = 'UTF-16le'"}) {
    const FoundFiles machine;
    machine.cut_off(std::string("PRAGMA ") + setting +
                    "; PRAGMA journal_mode = wal; CREATE TABLE t(x); INSERT INTO t VALUES('old')");
    STRCMP_EQUAL("old\nnew\n", machine.adopted_rows().c_str());
  }
}

TEST(StockRecovery, indexes_that_need_the_application_s_own_collation_or_function_are_no_damage) {
  const FoundFiles machine;
  Sql program(machine.before);
  const auto backwards = [](void*, int left_size, const void* left, int right_size, const void* right) {
    const int order = std::memcmp(right, left, static_cast<size_t>(std::min(left_size, right_size)));
    return order != 0 ? order : right_size - left_size;
  };
  sqlite3_create_collation(program.handle(), "backwards", SQLITE_UTF8, nullptr, backwards);
  const auto same = [](sqlite3_context* context, int, sqlite3_value** values) {
    sqlite3_result_value(context, values[0]);
  };
  sqlite3_create_function(program.handle(), "same", 1, SQLITE_UTF8 | SQLITE_DETERMINISTIC, nullptr, same,
                          nullptr, nullptr);
  program.run(
      "PRAGMA journal_mode = wal; CREATE TABLE t(x COLLATE backwards UNIQUE); CREATE INDEX i ON t(same(x));"
      "CREATE TABLE k(x COLLATE backwards PRIMARY KEY) WITHOUT ROWID;"
      "INSERT INTO t VALUES('a'), ('b'), ('c'); INSERT INTO k SELECT x FROM t");
  for (const char* suffix : {"", "-wal"}) machine.copy(suffix);
  TestNode node(machine.directory.path());
  Sql sql(node);
  STRCMP_EQUAL("3", sql.value("SELECT count(*) FROM t NOT INDEXED").c_str());
}

TEST(StockRecovery, B8_a_write_that_was_cut_off_is_undone) {
  const FoundFiles machine;
  machine.cut_off(
      std::string(
          "CREATE TABLE t(x); INSERT INTO t VALUES('old'); CREATE TABLE many(x); PRAGMA cache_size = 5; "
          "BEGIN; UPDATE t SET x = 'half';") +
      kManyRows);
  CHECK_TRUE(std::filesystem::exists(machine.path + "-journal"));
  STRCMP_EQUAL("old\nnew\n", machine.adopted_rows().c_str());
}

TEST(StockRecovery, B8_a_wal_that_does_not_belong_to_the_file_is_refused_and_nothing_is_changed) {
  const FoundFiles machine;
  Sql program(machine.before);
  program.run("PRAGMA journal_mode = wal; CREATE TABLE many(x); CREATE INDEX i ON many(x)");
  program.run(std::string(kManyRows) + "; PRAGMA wal_checkpoint(TRUNCATE)");
  machine.copy("");
  program.run(std::string(kManyRows) +
              "; PRAGMA wal_checkpoint(TRUNCATE); DELETE FROM many WHERE rowid % 7 = 0");
  machine.copy("-wal");
  STRCMP_CONTAINS("may not belong together", machine.refusal().c_str());
}

TEST(StockRecovery, a_file_that_another_program_has_open_is_refused) {
  const FoundFiles machine;
  Sql program(machine.path);
  program.run("PRAGMA journal_mode = wal; CREATE TABLE t(x); INSERT INTO t VALUES('old')");
  STRCMP_CONTAINS("another program has", machine.refusal().c_str());
  program.run("INSERT INTO t VALUES('goes on')");
}

TEST(StockRecovery, what_is_no_database_is_refused) {
  const FoundFiles machine;
  std::ofstream(machine.path) << std::string(5000, 'x');
  std::ofstream(machine.path + "-wal") << std::string(5000, 'y');
  STRCMP_CONTAINS("file is not a database", machine.refusal().c_str());
}

TEST(StockRecovery, pages_are_checked_without_the_functions_and_tokenizers_of_the_application) {
  for (const char* schema :
       {"CREATE TABLE u(x, y AS (own(x)) NOT NULL); INSERT INTO u VALUES('A')",
        "CREATE TABLE u(x); CREATE INDEX i ON u(lower(x)); INSERT INTO u VALUES('A')",
        // SQLite checks virtual tables since version 3.44.
        "CREATE VIRTUAL TABLE f USING fts5(x, content = t)",
        ("CREATE VIRTUAL TABLE f USING fts5(x, tokenize = ascii); PRAGMA writable_schema = 1;"
         "UPDATE sqlite_master SET sql = replace(sql, 'ascii', 'own')")}) {
    const FoundFiles machine;
    Sql program(machine.before);
    const auto same = [](sqlite3_context* context, int, sqlite3_value** values) {
      sqlite3_result_value(context, values[0]);
    };
    for (const char* name : {"own", "lower"})
      sqlite3_create_function(program.handle(), name, 1, SQLITE_UTF8 | SQLITE_DETERMINISTIC, nullptr, same,
                              nullptr, nullptr);
    program.run("PRAGMA journal_mode = wal; CREATE TABLE t(x); INSERT INTO t VALUES(1);" +
                std::string(schema));
    for (const char* suffix : {"", "-wal"}) machine.copy(suffix);
    STRCMP_EQUAL("", recover_with_sqlite(machine.path).message().c_str());
    STRCMP_EQUAL("", check_locked_file(machine.path).message().c_str());
    corrupt_byte(machine.path, 4096 + 7);  // the number of fragmented bytes in the page of t
    CHECK(check_locked_file(machine.path).code() == Code::kRefused);
    CHECK(check_with_sqlite(machine.path).code() == Code::kRefused);
  }
}

TEST(StockRecovery, a_schema_for_a_newer_sqlite_is_no_damage_and_hides_none_in_other_tables) {
  for (const char* vacuum : {"NONE", "FULL"}) {
    const FoundFiles machine;
    Sql program(machine.before);
    program.run("PRAGMA auto_vacuum = " + std::string(vacuum) + R"(;
        PRAGMA journal_mode = wal;
        CREATE TABLE t(x); INSERT INTO t VALUES(1);
        CREATE TABLE u(x); INSERT INTO u VALUES(zeroblob(20000));
        PRAGMA writable_schema = 1;
        UPDATE sqlite_master SET sql = sql || ' WITH FUTURE SYNTAX' WHERE name = 'u')");
    for (const char* suffix : {"", "-wal"}) machine.copy(suffix);
    STRCMP_EQUAL("", recover_with_sqlite(machine.path).message().c_str());
    STRCMP_EQUAL("", check_locked_file(machine.path).message().c_str());

    const std::string whole = file_content(machine.path);
    std::filesystem::resize_file(machine.path, whole.size() - 4096);
    CHECK(check_locked_file(machine.path).code() == Code::kRefused);

    std::ofstream(machine.path) << whole;
    const size_t pages_before_t = std::string(vacuum) == "FULL" ? 2 : 1;
    corrupt_byte(machine.path, pages_before_t * 4096 + 7);
    CHECK(check_locked_file(machine.path).code() == Code::kRefused);
  }
}

TEST(StockRecovery, a_row_that_violates_a_constraint_is_no_damage_to_the_pages) {
  const FoundFiles machine;
  machine.cut_off(
      "CREATE TABLE t(x); INSERT INTO t VALUES(NULL); PRAGMA writable_schema = 1;"
      "UPDATE sqlite_master SET sql = 'CREATE TABLE t(x NOT NULL)'");
  STRCMP_EQUAL("", check_locked_file(machine.path).message().c_str());
}

TEST(StockRecovery, an_encrypted_file_that_begins_with_plain_text_is_refused_and_not_changed) {
  const FoundFiles machine;
  machine.cut_off("CREATE TABLE t(x)");
  std::string content = file_content(machine.path);
  content[20] = 80;  // reserved bytes, as with SQLCipher
  std::fill(content.begin() + 32, content.end(), 'x');
  std::ofstream(machine.path) << content;
  STRCMP_CONTAINS("encrypted", machine.refusal().c_str());
}
