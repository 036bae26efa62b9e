#include "extension/archive/history/row_counter.h"

#include <sqlite3.h>

#include <algorithm>
#include <cstdlib>
#include <map>
#include <random>

#include "tests/extension/fixture.h"

namespace dqlite::extension::archive {
namespace {

// The pages of a plain SQLite database.
using PlainPages = std::vector<SharedBytes>;

// Passes the differences between states to a counter, as a replay does.
class CountedStates {
 public:
  explicit CountedStates(size_t memory_bytes = Scratch().memory_bytes)
      : counter_({.create_file = [this] { return create_file(); },
                  .is_cancelled = [this] { return ++reads > most_reads; },
                  .memory_bytes = memory_bytes}) {}

  Result<std::vector<TableChange>> change_to(const PlainPages& pages) {
    reads = 0;
    const Bytes zeros(pages[0]->size());
    for (uint32_t i = 0; i < std::max(pages.size(), pages_.size()); i++) {
      if (i < pages.size() && i < pages_.size() && *pages[i] == *pages_[i]) continue;
      if (Status status = counter_.page_changing(i + 1, i < pages_.size() ? *pages_[i] : zeros); !status)
        return status;
    }
    pages_ = pages;
    return commit(pages_.size());
  }

  Result<std::vector<TableChange>> drop() {
    Result<std::vector<TableChange>> changes = commit(0);
    pages_.clear();
    return changes;
  }

  size_t reads = 0;  // in the last transaction
  size_t most_reads = SIZE_MAX;
  size_t files = 0;

 private:
  Result<std::vector<TableChange>> commit(size_t page_count) {
    return counter_.commit(page_count, [this](uint32_t number) { return pages_.at(number - 1); });
  }

  Result<std::shared_ptr<vfs::DataFile>> create_file() {
    if (!directory_) directory_.emplace(TemporaryDirectory::Place::kMemory);
    return vfs::posix_files().create_new(directory_->path() + "/" + std::to_string(files++));
  }

  std::optional<TemporaryDirectory> directory_;
  RowCounter counter_;
  PlainPages pages_;
};

// Returns a text such as "t +1 ~2 -3; u +0 ~0 -9; ".
std::string changes_text(const Result<std::vector<TableChange>>& changes) {
  if (!changes) return changes.status().message();
  std::string text;
  for (const auto& [name, counts] : *changes) {
    text += name + " +" + std::to_string(counts.inserted) + " ~" + std::to_string(counts.updated) + " -" +
            std::to_string(counts.deleted) + "; ";
  }
  return text;
}

class PlainDatabase {
 public:
  using Rows = std::map<std::string, std::string>;  // by rowid; without one, by all values

  explicit PlainDatabase(const std::string& settings = "PRAGMA page_size = 512", int reserved_bytes = 0) {
    extension::test::load_extension();  // sets the table through which the extension's headers call SQLite
    sqlite3_open(":memory:", &handle_);
    run(settings);
    reserve(reserved_bytes);
  }
  ~PlainDatabase() { sqlite3_close(handle_); }
  PlainDatabase(const PlainDatabase&) = delete;
  PlainDatabase& operator=(const PlainDatabase&) = delete;

  void run(const std::string& sql) {
    if (sqlite3_exec(handle_, sql.c_str(), nullptr, nullptr, nullptr) != SQLITE_OK)
      FAIL((sql + ": " + sqlite3_errmsg(handle_)).c_str());
  }

  void reserve(int bytes) { sqlite3_file_control(handle_, "main", SQLITE_FCNTL_RESERVE_BYTES, &bytes); }

  PlainPages pages() {
    sqlite3_int64 size = 0;
    uint8_t* file = sqlite3_serialize(handle_, "main", &size, 0);
    const sqlite3_int64 page_size = file[16] << 8 | file[17] << 16;
    PlainPages pages;
    for (const uint8_t* page = file; page < file + size; page += page_size)
      pages.push_back(std::make_shared<const Bytes>(page, page + page_size));
    sqlite3_free(file);
    return pages;
  }

  // Returns nothing if SQLite refuses the query.
  std::optional<Rows> select(const std::string& query, bool has_key) {
    sqlite3_stmt* statement = nullptr;
    if (sqlite3_prepare_v2(handle_, query.c_str(), -1, &statement, nullptr) != SQLITE_OK) return std::nullopt;
    Rows rows;
    while (sqlite3_step(statement) == SQLITE_ROW) {
      std::string key;
      std::string values;
      for (int i = 0; i < sqlite3_column_count(statement); i++) {
        const auto* text = reinterpret_cast<const char*>(sqlite3_column_text(statement, i));
        std::string& target = has_key && i > 0 ? values : key;
        if (i > 0) target += '|';
        if (text != nullptr) target.append(text, sqlite3_column_bytes(statement, i));
      }
      rows[key] = values;
    }
    sqlite3_finalize(statement);
    return rows;
  }

  std::map<std::string, Rows> tables() {
    std::map<std::string, Rows> tables;
    const Rows names = *select("SELECT name FROM sqlite_schema WHERE type = 'table' AND rootpage", true);
    for (const auto& [name, unused] : names) {
      std::optional<Rows> rows = select("SELECT rowid, * FROM " + name, true);
      tables[name] = rows ? *rows : *select("SELECT * FROM " + name, false);
    }
    tables["sqlite_schema"] = *select("SELECT name, type, tbl_name, sql FROM sqlite_schema", true);
    return tables;
  }

 private:
  sqlite3* handle_ = nullptr;
};

std::vector<TableChange> changes_by_sql(std::map<std::string, PlainDatabase::Rows> before,
                                        std::map<std::string, PlainDatabase::Rows> after) {
  for (const auto& [name, rows] : before) after[name];
  std::vector<TableChange> changes;
  for (const auto& [name, rows] : after) {
    RowCounts counts{.deleted = before[name].size()};
    for (const auto& [key, values] : rows) {
      const auto old = before[name].find(key);
      if (old == before[name].end()) {
        counts.inserted++;
      } else {
        counts.deleted--;
        counts.updated += old->second != values ? 1 : 0;
      }
    }
    if (counts != RowCounts{}) changes.push_back({name, counts});
  }
  return changes;
}

// Inserts the keys from `first` to `last` into a table (k, v). `size` is an expression of i.
std::string fill_table(const std::string& table, int64_t first, int64_t last,
                       const std::string& size = "20") {
  return "WITH RECURSIVE n(i) AS (SELECT " + std::to_string(first) +
         " UNION ALL SELECT i + 1 FROM n WHERE i < " + std::to_string(last) + ") REPLACE INTO " + table +
         "(k, v) SELECT i, printf('%.*c', " + size + ", 'x') FROM n;";
}

constexpr const char* kTableShapes[] = {"(k INTEGER PRIMARY KEY, v)",
                                        "(k, v)",
                                        "(k UNIQUE, v)",
                                        "(k INTEGER PRIMARY KEY AUTOINCREMENT, v)",
                                        "(k PRIMARY KEY DESC, v) WITHOUT ROWID",
                                        "(k, v, PRIMARY KEY(v COLLATE NOCASE, k)) WITHOUT ROWID"};

// Makes random transactions. Many rows are equal, so that pages often get the content that they had before.
class RandomTransactions {
 public:
  RandomTransactions(uint32_t seed, size_t page_size) : random_(seed), page_size_(page_size) {}

  std::string next() {
    const std::string table = "t" + std::to_string(below(std::size(kTableShapes)));
    const std::string create = "CREATE TABLE IF NOT EXISTS " + table + kTableShapes[table[1] - '0'] + ";";
    switch (below(14)) {
      case 0:
        return "VACUUM";
      case 1:
        return "PRAGMA incremental_vacuum(" + std::to_string(below(40)) + ")";
      case 2:
        return "DROP TABLE IF EXISTS " + table;
      case 3:
        return create + "CREATE INDEX IF NOT EXISTS " + table + "_v ON " + table + "(v)";
      case 4:
        return "CREATE VIRTUAL TABLE IF NOT EXISTS words USING fts5(k, v);" +
               fill_table("words", 1, below(30));
      default:
        std::string sql = create;
        for (int64_t count = 1 + below(4); count > 0; count--) sql += statement(table);
        return sql;
    }
  }

 private:
  int64_t below(size_t limit) { return static_cast<int64_t>(random_() % limit); }

  std::string statement(const std::string& table) {
    const int64_t first = below(600) - 100;
    const int64_t last = first + (below(2) == 0 ? below(3) : below(300));
    const std::string where = " WHERE k BETWEEN " + std::to_string(first) + " AND " + std::to_string(last) +
                              " AND k % " + std::to_string(1 + below(3)) + " = 0;";
    switch (below(10)) {
      case 0:
      case 1:
        return "DELETE FROM " + table + where;
      case 2:  // only the last overflow page changes
        return "UPDATE OR REPLACE " + table + " SET v = substr(v, 1, length(v) - 1) || " +
               std::to_string(below(3)) + where;
      case 3:
        return "UPDATE OR REPLACE " + table + " SET v = substr(v, 1, " + std::to_string(1 + below(60)) + ")" +
               where;
      case 4:
        return below(4) == 0 ? "DELETE FROM " + table + ";" : fill_table(table, first << 52, first << 52);
      case 5:
        return fill_table(table, first, first + below(4), std::to_string(1 + below(4 * page_size_)));
      case 6:  // around the sizes at which records begin to overflow
        return fill_table(table, first, first + 3,
                          std::to_string(page_size_ / (1 + 3 * below(2)) - below(60)) + " + i % 4");
      default:
        return fill_table(table, first, last, "1 + abs(i) % " + std::to_string(1 + below(50)));
    }
  }

  std::mt19937 random_;
  const size_t page_size_;
};

uint32_t row_counter_seeds(uint32_t quick) {
  return std::getenv("DQLITE_LONG") != nullptr ? 20 * quick : quick;
}

// Returns a page of 512 bytes with the children `children`, or a leaf without rows.
SharedBytes table_page(const std::vector<uint8_t>& children) {
  Bytes page(512);
  page[0] = children.empty() ? 13 : 5;
  for (size_t i = 0; i < children.size(); i++) {
    page[4] = i;
    page[13 + 2 * i] = 100 + 5 * i;
    page[i + 1 == children.size() ? 11 : 103 + 5 * i] = children[i];
  }
  return std::make_shared<const Bytes>(page);
}

}  // namespace

TEST_GROUP(RowCounter) {
  PlainDatabase database;
  CountedStates states;

  std::string after(const std::string& sql) {
    database.run(sql);
    return changes_text(states.change_to(database.pages()));
  }
};

TEST(RowCounter, counts_equal_those_of_sql_in_random_transactions) {
  constexpr size_t kPageSizes[] = {512, 1024, 512, 4096, 512, 512, 65536};
  constexpr const char* kEncodings[] = {"'UTF-8'", "'UTF-16le'", "'UTF-8'", "'UTF-16be'"};
  for (uint32_t seed = 0; seed < row_counter_seeds(7); seed++) {
    const size_t page_size = kPageSizes[seed % 7];
    PlainDatabase plain("PRAGMA page_size = " + std::to_string(page_size) + "; PRAGMA encoding = " +
                            kEncodings[seed % 4] + "; PRAGMA secure_delete = " + (seed % 5 == 0 ? "1" : "0"),
                        seed % 5 < 2 ? 32 : 0);
    plain.run("PRAGMA auto_vacuum = " + std::to_string(seed % 3) + "; PRAGMA user_version = 1");
    CountedStates counted(seed % 2 == 0 ? 1024 : 1 << 20);
    RandomTransactions transactions(seed, page_size);
    std::map<std::string, PlainDatabase::Rows> before;
    for (int i = 0; i < 60; i++) {
      const std::string sql = transactions.next();
      plain.run(sql);
      auto now = plain.tables();
      const std::string context = "seed " + std::to_string(seed) + ", " + sql + ": ";
      CHECK_IS(context + changes_text(changes_by_sql(before, now)),
               context + changes_text(counted.change_to(plain.pages())));
      before = std::move(now);
    }
    CHECK_IS(changes_text(changes_by_sql(before, {})), changes_text(counted.drop()));
    CHECK_IS(changes_text(changes_by_sql({}, before)), changes_text(counted.change_to(plain.pages())));
  }
}

TEST(RowCounter, a_small_transaction_reads_few_pages_of_a_large_table) {
  after("CREATE TABLE t(k INTEGER PRIMARY KEY, v); CREATE TABLE w(k PRIMARY KEY, v) WITHOUT ROWID;" +
        fill_table("t", 1, 5000) + fill_table("w", 1, 5000) + fill_table("t", 2001, 2001, "200000"));
  CHECK(states.reads > 900);
  states.most_reads = 40;
  CHECK_IS("t +0 ~1 -0; ", after("UPDATE t SET v = upper(v) WHERE k = 2002"));
  CHECK_IS("w +1 ~0 -1; ", after("UPDATE w SET v = upper(v) WHERE k = 2002"));
  CHECK_IS("interrupted", after("DELETE FROM w").substr(std::string("table w: ").size()));
}

TEST(RowCounter, a_renamed_table_has_no_changed_rows) {
  after("CREATE TABLE a(k, v);" + fill_table("a", 1, 100));
  CHECK_IS("sqlite_schema +0 ~1 -0; ", after("ALTER TABLE a RENAME TO b"));
  CHECK_IS("c +0 ~0 -1; sqlite_schema +0 ~1 -0; ",
           after("ALTER TABLE b RENAME TO c; DELETE FROM c WHERE k = 7"));
  CHECK_IS("sqlite_schema +0 ~1 -0; ", after("ALTER TABLE c ADD COLUMN w"));
}

TEST(RowCounter, a_table_in_the_place_of_a_dropped_one_is_no_rename) {
  after("CREATE TABLE a(k, v);" + fill_table("a", 1, 100));
  CHECK_IS("a +0 ~0 -100; b +3 ~0 -0; sqlite_schema +0 ~1 -0; ",
           after("DROP TABLE a; CREATE TABLE b(k, v);" + fill_table("b", 1, 3, "5")));
}

TEST(RowCounter, a_table_that_is_rebuilt_under_its_name_shows_the_difference) {
  after("CREATE TABLE a(k INTEGER PRIMARY KEY, v);" + fill_table("a", 1, 100));
  CHECK_IS(
      "a +0 ~0 -10; sqlite_schema +0 ~1 -0; ",
      after("CREATE TABLE b(k INTEGER PRIMARY KEY, v NOT NULL); INSERT INTO b SELECT * FROM a WHERE k > 10;"
            "DROP TABLE a; ALTER TABLE b RENAME TO a"));
  CHECK_IS("a +2 ~0 -90; sqlite_schema +0 ~1 -0; ",
           after("DROP TABLE a; CREATE TABLE a(k PRIMARY KEY, v) WITHOUT ROWID;" + fill_table("a", 1, 2)));
}

TEST(RowCounter, vacuum_changes_no_row_and_spills_its_pages_and_hashes) {
  after(
      "CREATE TABLE gone(k, v); CREATE TABLE t(k INTEGER PRIMARY KEY, v); CREATE INDEX i ON t(v);"
      "CREATE TABLE w(k PRIMARY KEY, v) WITHOUT ROWID; DROP TABLE gone;" +
      fill_table("t", 1, 40, "3000") + fill_table("w", 1, 3000) + fill_table("w", 1, 3, "70000") +
      "DELETE FROM t WHERE k = 1");
  CountedStates small(8192);
  CHECK_SUCCEEDS(small.change_to(database.pages()));
  LONGS_EQUAL(0, small.files);
  database.run("VACUUM");
  CHECK_IS("", changes_text(small.change_to(database.pages())));
  LONGS_EQUAL(2, small.files);
  database.reserve(16);
  database.run("VACUUM");
  LONGS_EQUAL(16, (*database.pages()[0])[20]);
  CHECK_IS("", changes_text(small.change_to(database.pages())));
}

TEST(RowCounter, names_are_utf8_in_every_encoding) {
  for (const std::string encoding : {"UTF-8", "UTF-16le", "UTF-16be"}) {
    PlainDatabase plain("PRAGMA encoding = '" + encoding + "'");
    plain.run("CREATE TABLE zé€😀 AS SELECT 1");
    CHECK_IS("sqlite_schema +1 ~0 -0; zé€😀 +1 ~0 -0; ",
             changes_text(CountedStates().change_to(plain.pages())));
  }
}

TEST(RowCounter, cycles_shared_pages_and_deep_trees_are_errors) {
  database.run("CREATE TABLE t(k, v)");
  const auto outcome = [this](const std::vector<std::vector<uint8_t>>& tree) {
    PlainPages pages = database.pages();
    CountedStates later;
    CHECK_SUCCEEDS(later.change_to(pages));
    pages.resize(1);
    for (const auto& children : tree) pages.push_back(table_page(children));
    std::string text = changes_text(later.change_to(pages));
    if (!text.empty()) CHECK_IS(text, changes_text(CountedStates().change_to(pages)));
    return text;
  };
  CHECK_IS("", outcome({{3, 4}, {}, {}}));
  CHECK_HAS("page 2 is used twice", outcome({{2}}));
  CHECK_HAS("page 3 is used twice", outcome({{3, 3}, {}}));
  CHECK_HAS("page 9 does not exist", outcome({{3, 9}, {}}));
  CHECK_HAS("page 0 does not exist", outcome({{0}}));
  std::vector<std::vector<uint8_t>> chain;
  for (uint8_t child = 3; child < 30; child++) chain.push_back({child});
  CHECK_HAS("page 22 is too deep", outcome(chain));
}

TEST(RowCounter, the_highest_page_number_and_a_page_that_changes_twice_are_counted) {
  database.run("CREATE TABLE t(k, v)");
  const SharedBytes first = database.pages()[0];
  Bytes root = *table_page({255});
  std::fill_n(&root[8], 4, 255);
  const TemporaryDirectory directory(TemporaryDirectory::Place::kMemory);
  RowCounter counter(
      {.create_file = [&] { return vfs::posix_files().create_new(directory.path() + "/file"); },
       .memory_bytes = 0});
  const ReadPage read = [&](uint32_t number) {
    return number == 1 ? first : number == 2 ? std::make_shared<const Bytes>(root) : table_page({});
  };
  CHECK_IS("sqlite_schema +1 ~0 -0; ", changes_text(counter.commit(UINT32_MAX, read)));
  CHECK_SUCCEEDS(counter.page_changing(2, root));
  CHECK_SUCCEEDS(counter.page_changing(2, Bytes(512)));
  CHECK_IS("", changes_text(counter.commit(UINT32_MAX, read)));
}

TEST(RowCounter, mutated_pages_give_counts_or_an_error_after_few_reads) {
  database.run("CREATE TABLE t(k INTEGER PRIMARY KEY, v); CREATE TABLE w(k PRIMARY KEY, v) WITHOUT ROWID;" +
               fill_table("t", 1, 60) + fill_table("w", 1, 60) + fill_table("t", 9, 10, "1200") +
               fill_table("w", 9, 10, "1200"));
  const PlainPages valid = database.pages();
  size_t errors = 0;
  for (uint32_t seed = 0; seed < row_counter_seeds(1500); seed++) {
    std::mt19937 random(seed);
    PlainPages mutated = valid;
    for (size_t count = 1 + random() % 4; count > 0; count--) {
      const size_t number = random() % valid.size();
      Bytes page = *mutated[random() % 16 == 0 ? random() % valid.size() : number];
      const size_t offset = random() % 2 == 0 ? random() % 512 : (number == 0 ? 100 : 0) + random() % 20;
      std::fill_n(&page[offset], std::min<size_t>(random() % 4 == 0 ? 9 : 1, 512 - offset),
                  random() % 2 == 0 ? random() % valid.size() : random());
      mutated[number] = std::make_shared<const Bytes>(page);
    }
    CountedStates counted;
    counted.most_reads = 6 * valid.size();
    Status status = seed % 2 == 0 ? counted.change_to(valid).status() : Status::ok();
    if (status) status = counted.change_to(mutated).status();
    if (status) status = counted.change_to(valid).status();
    CHECK_TEXT(status || status.code() == Code::kCorrupt, ("seed " + std::to_string(seed)).c_str());
    errors += status ? 0 : 1;
  }
  CHECK(errors > 500);
}

}  // namespace dqlite::extension::archive
