#include "tests/extension/programs/files/sample_database.h"

namespace dqlite::launcher::files::test {
namespace {

constexpr const char* kSchema =
    "CREATE TABLE IF NOT EXISTS state(id INTEGER PRIMARY KEY, number, digest);"
    "CREATE TABLE IF NOT EXISTS item(id INTEGER PRIMARY KEY, number, size, text);"
    "CREATE INDEX IF NOT EXISTS by_number ON item(number);"
    "CREATE TABLE IF NOT EXISTS ballast(id INTEGER PRIMARY KEY, text);"
    "INSERT OR IGNORE INTO state VALUES(1, 0, 0);";
const std::string kDigest = "(SELECT total(id * number + size) FROM item)";
const std::string kText = "replace(hex(zeroblob(size)), '00', printf('%032d', number))";
constexpr unsigned kTextUnitBytes = 32;

Result<int> examine_copy(const fs::path& path) {
  static const std::string kCountErrors =
      "SELECT (SELECT count(*) FROM item WHERE text IS NOT " + kText +
      ") + (SELECT count(*) FROM ballast WHERE text IS NOT printf('%08d%.4000c', id, 'b')) + (digest != " +
      kDigest + ") FROM state";

  DQLITE_TRY_VALUE(SqlDatabase database, SqlDatabase::open(path, "vfs=unix"));
  std::string report;
  DQLITE_TRY(
      database.run("PRAGMA integrity_check(3)", {}, [&](const SqlRow& row) { report += row.text(0); }));
  if (report != "ok") return Status(Code::kCorrupt, report);

  DQLITE_TRY_VALUE(const int64_t tables, database.number("SELECT count(*) FROM sqlite_schema"));
  if (tables == 0) return 0;

  DQLITE_TRY_VALUE(const int64_t number, database.number(kSelectTransaction));
  DQLITE_TRY_VALUE(const int64_t errors, database.number(kCountErrors.c_str()));
  if (errors == 0) return static_cast<int>(number);
  return Status(Code::kCorrupt, "the rows are not those of transaction " + std::to_string(number));
}

}  // namespace

std::string transaction(int number, const std::string& statements) {
  return std::string("BEGIN IMMEDIATE;") + kSchema + kSelectTransaction + statements +
         "UPDATE state SET number = " + std::to_string(number) + ", digest = " + kDigest + "; COMMIT;";
}

std::string replace_rows(int number, unsigned first, unsigned count, unsigned bytes) {
  return "WITH RECURSIVE s(id, number, size) AS (SELECT " + std::to_string(first) + ", " +
         std::to_string(number) + ", " + std::to_string(1 + bytes / kTextUnitBytes) +
         " UNION ALL SELECT id + 1, number, size FROM s LIMIT " + std::to_string(count) +
         ") REPLACE INTO item SELECT id, number, size, " + kText + " FROM s;";
}

std::string transaction(int number) {
  return transaction(number, replace_rows(number, 3 * number, 3, 3000));
}

Result<int> last_transaction(const Files& files, const std::string& name) {
  // The end of a Scratch resets the hook, which may be the caller.
  std::function<void()> suspended = std::exchange(before_step, {});
  const Result<int> number = [&] {
    const Scratch scratch;
    for (const char* ending : {"", "-wal", "-shm", "-journal"}) {
      if (const auto file = files.find(name + ending); file != files.end())
        write_file(scratch.path() / (std::string("copy") + ending), file->second);
    }
    return examine_copy(scratch.path() / "copy");
  }();
  before_step = std::move(suspended);
  return number;
}

}  // namespace dqlite::launcher::files::test
