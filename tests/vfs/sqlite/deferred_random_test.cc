// Transactions of several connections on two databases, interleaved at random in one thread. The clients are
// careless: after an error they retry the statement, write elsewhere, check, copy or commit.
//
// Stock SQLite executes the same statements, without those that were refused. A committed transaction must get
// the same results there when it runs alone, in the order of the commits. Every other one must get them on one
// real state: its snapshot, or the newest state when it took the write lock.

#include <array>
#include <random>
#include <set>
#include <sstream>
#include <utility>

#include "tests/vfs/database_copy.h"
#include "tests/vfs/sharing/machines.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

namespace {

struct ClientStep {
  std::string sql;
  std::string result;
};

constexpr std::array<const char*, 2> kSchemas = {"main", "second"};

// What a transaction has done in one database.
struct ClientPart {
  std::vector<ClientStep> steps;
  std::shared_ptr<Sql> snapshot;  // stock SQLite's state when the transaction began
  std::shared_ptr<Sql> locked;    // the same when it took the write lock; null before that
};

struct Client {
  std::unique_ptr<Session> sql;
  std::array<ClientPart, 2> parts;
  sqlite3_stmt* cursor = nullptr;
  int next_id = 0;  // of the cursor

  [[nodiscard]] bool is_open() const { return sqlite3_get_autocommit(sql->handle()) == 0; }
  [[nodiscard]] bool writes(size_t database) const {
    return sqlite3_txn_state(sql->handle(), kSchemas[database]) == SQLITE_TXN_WRITE;
  }
};

constexpr int kRandomRows = 300;
constexpr const char* kRandomTables =
    "CREATE TABLE t(id INTEGER PRIMARY KEY, v, x); CREATE TABLE u(id INTEGER PRIMARY KEY, v, x);"
    "CREATE TABLE log(id INTEGER PRIMARY KEY, x); CREATE INDEX by_v ON t(v);"
    "CREATE TABLE w(k TEXT PRIMARY KEY, v, x) WITHOUT ROWID;"
    "WITH RECURSIVE k(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM k WHERE i < 299) "
    "INSERT INTO t SELECT i, i, zeroblob(300) FROM k; INSERT INTO u SELECT id, v, x FROM t;"
    "INSERT INTO w SELECT id, v, x FROM t";
constexpr const char* kSecondTables =
    "CREATE TABLE s(id INTEGER PRIMARY KEY, v, x); CREATE TABLE notes(id INTEGER PRIMARY KEY, x);"
    "WITH RECURSIVE k(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM k WHERE i < 299) "
    "INSERT INTO s SELECT i, i, zeroblob(300) FROM k";
// Queries that tell the states of each database apart.
constexpr std::array<const char*, 2> kDigests = {
    "SELECT count(*), total(v * id), total(length(x)) FROM t; SELECT total(v * id) FROM u;"
    "SELECT count(*), total(v), total(length(x)) FROM w; SELECT count(*), max(id) FROM log",
    "SELECT total(v * id) FROM s; SELECT count(*), max(id) FROM notes"};

}  // namespace

TEST_GROUP(DeferredRandom) {
  std::mt19937 random;
  bool loses_leadership = false;
  bool has_second = false;                       // a second database is attached
  std::array<std::shared_ptr<Sql>, 2> stock;     // the newest state of each database; a commit replaces it
  std::array<std::set<std::string>, 2> history;  // digests of all states
  std::vector<Client> clients;
  std::string context;  // of a failure
  int committed = 0;
  int refused_commits = 0;

  int number(int most) {
    return static_cast<int>(random() % static_cast<uint32_t>(most));
  }
  std::string row() {
    return std::to_string(number(kRandomRows));
  }
  std::string statement() {
    switch (number(40)) {
      case 21:  // may violate a constraint
        return "INSERT INTO w VALUES('" + std::to_string(number(2 * kRandomRows)) + "', 0, zeroblob(900))";
      case 22:
      case 23:
      case 24:  // changes the size, and no page that others usually read
        return "INSERT INTO log(x) VALUES(zeroblob(9000))";
      case 25:
      case 26:
      case 27:
        return "UPDATE u SET v = v + 1 WHERE id = " + row() + " RETURNING v";
      case 12:
        return "UPDATE t SET v = v + 1 WHERE id BETWEEN " + row() + " AND " + row();
      case 13:
        return "UPDATE t SET x = zeroblob(" + std::to_string(number(9000)) + ") WHERE id = " + row();
      case 14:
        return "INSERT OR REPLACE INTO w VALUES('" + row() + "', " + row() + ", zeroblob(" +
               std::to_string(number(900)) + "))";
      case 15:
        return "SELECT count(*), sum(v), min(k) FROM w WHERE k > '" + row() + "'";
      case 16:
        return "DELETE FROM w WHERE k = '" + row() + "'";
      case 17:
        return "UPDATE w SET v = v + 1 WHERE v < " + row();
      case 18:
        return "SELECT total(v) FROM t WHERE v > " + row();
      case 19:  // leaves free pages, and takes them again
        return "CREATE TABLE IF NOT EXISTS c AS SELECT id FROM u WHERE id < 9; DROP TABLE IF EXISTS c";
      case 20:
        return number(2) == 0 ? "CREATE INDEX IF NOT EXISTS w_by_v ON w(v)" : "DROP INDEX IF EXISTS w_by_v";
      case 0:
        return "SELECT count(*), sum(v), total(length(x)) FROM t WHERE id BETWEEN " + row() + " AND " + row();
      case 1:
        return "INSERT OR REPLACE INTO t VALUES(" + row() + ", " + row() + ", zeroblob(" +
               std::to_string(number(10) == 0 ? number(9000) : 200) + "))";
      case 2:
        return "DELETE FROM t WHERE id = " + row();
      case 3:
        return "UPDATE u SET v = v + (SELECT count(*) FROM t WHERE id < 20) WHERE id = " + row();
      case 4:
        return "INSERT INTO log(x) VALUES(zeroblob(300)) RETURNING id";
      case 5:
      case 6:
        return "UPDATE t SET v = v + 1 WHERE id = " + row() + " RETURNING v";
      case 7:
        return "SAVEPOINT s; UPDATE t SET v = 0, x = zeroblob(3000) WHERE id < 9; ROLLBACK TO s; RELEASE s";
      case 8:
        return "SELECT max(id) FROM log";
      case 9:  // adds pages to the free list
        return "DELETE FROM log WHERE id < (SELECT max(id) - 20 FROM log)";
      case 11:
        return "INSERT INTO t(v, x) VALUES(" + row() + ", zeroblob(300)) RETURNING id";
      case 10:
        return "SELECT count(*), sum(id) FROM t WHERE v = " + row();
      default:
        return "SELECT v FROM " + std::string(number(2) == 0 ? "t" : "u") + " WHERE id = " + row();
    }
  }
  std::string statement_in_second() {
    const std::string first = std::to_string(30 * number(10));
    const std::string some_rows = " WHERE id BETWEEN " + first + " AND " + first + " + 29";
    switch (number(6)) {
      case 0:
        return "INSERT INTO notes(x) VALUES(zeroblob(9000)) RETURNING id";
      case 1:
        return "DELETE FROM notes WHERE id < (SELECT max(id) - 5 FROM notes)";
      case 2:
      case 3:
        return "UPDATE s SET v = v + 1" + some_rows;
      default:
        return "SELECT sum(v) FROM s" + some_rows;
    }
  }
  // Returns the results of an SQL text, or its error code.
  static std::string run(Sql & sql, const std::string& text) {
    std::string all;
    char* message = nullptr;
    const auto add = [](void* out, int count, char** values, char**) {
      for (int i = 0; i < count; i++) {
        *static_cast<std::string*>(out) += values[i] == nullptr ? "null|" : std::string(values[i]) + "|";
      }
      return 0;
    };
    const int code = sqlite3_exec(sql.handle(), text.c_str(), add, &all, &message);
    sqlite3_free(message);
    return code == SQLITE_OK ? all : "error " + std::to_string(sqlite3_extended_errcode(sql.handle()));
  }

  void open_clients(const Process& process) {
    const std::string page_size = "&page_size=" + std::to_string(512 << (number(2) == 0 ? 3 : number(8)));
    clients = std::vector<Client>(4);
    for (Client& client : clients) {
      client.sql = std::make_unique<Session>(process, page_size);
      if (has_second) client.sql->attach("second");
      if (number(2) == 0) client.sql->run("PRAGMA cache_size = " + std::to_string(number(6)));
    }
    // With auto_vacuum a commit moves pages to other page numbers.
    if (number(3) == 0) clients[0].sql->run("PRAGMA auto_vacuum = FULL");
    clients[0].sql->run(kRandomTables);
    if (has_second) Session(process, "", "second.db").run(kSecondTables);
    for (size_t i = 0; i < stock.size(); i++) {
      stock[i] = std::make_shared<Sql>(":memory:");
      stock[i]->run(i == 0 ? kRandomTables : kSecondTables);
      history[i] = {run(*stock[i], kDigests[i])};
    }
    if (has_second) {
      for (Client& client : clients) client.sql->run("SELECT v FROM s WHERE id = 0");
    }
    for (Client& client : clients) client.sql->busy_timeout(0);
  }

  void begin(Client & client) {
    if (number(60) == 0) check_refusal(client, "VACUUM", run(*client.sql, "VACUUM"));
    client.sql->run("BEGIN");
    client.parts = {ClientPart{{}, stock[0], nullptr}, ClientPart{{}, stock[1], nullptr}};
    // The name of the column makes several kinds of transactions for the WritePredictor.
    client.sql->run("SELECT 1 AS " + std::string(static_cast<size_t>(1 + number(9)), 'a') +
                    (has_second ? " FROM u, s WHERE u.id = 0 AND s.id = 0" : " FROM u WHERE id = 0"));
    if (number(4) != 0) return;
    // The cursor stays open beside the statements of the transaction, and after its end.
    sqlite3_prepare_v2(client.sql->handle(), "SELECT id FROM u ORDER BY id", -1, &client.cursor, nullptr);
    client.next_id = 0;
    read_on(client, 1);
  }

  // Reads rows of the cursor, which must come in order. Ends it after the last row.
  void read_on(Client & client, int rows) {
    for (; rows > 0 && client.cursor != nullptr; rows--) {
      const int code = sqlite3_step(client.cursor) & 0xff;
      if (code == SQLITE_ROW) {
        CHECK_EQUAL(client.next_id, sqlite3_column_int(client.cursor, 0));
        client.next_id++;
        continue;
      }
      sqlite3_finalize(std::exchange(client.cursor, nullptr));
      if (code == SQLITE_DONE) CHECK_EQUAL(kRandomRows, client.next_id);
      // SQLite aborts cursors when it rolls back a change of the schema.
      CHECK(code == SQLITE_DONE || code == SQLITE_ABORT || loses_leadership);
    }
  }

  static bool is_refusal(const std::string& result) {
    return result == "error " + std::to_string(SQLITE_BUSY) ||
           result == "error " + std::to_string(SQLITE_BUSY_SNAPSHOT);
  }
  void check_refusal(Client & client, const std::string& text, const std::string& result) {
    if (!result.starts_with("error") || is_refusal(result) || (loses_leadership && !client.is_open())) return;
    FAIL((context + text + ": " + result + " " + client.sql->message()).c_str());
  }

  // A refusal is allowed only where the statement takes the write lock. It is retried now and then.
  void run_statement(Client & client, size_t database, const std::string& text) {
    ClientPart& part = client.parts[database];
    std::string result = run(*client.sql, text);
    while (is_refusal(result) && part.locked == nullptr && number(2) == 0) result = run(*client.sql, text);
    CHECK_TEXT(client.is_open() || loses_leadership, (context + text + ": " + result).c_str());
    CHECK_FALSE_TEXT(is_refusal(result) && client.writes(database), (context + text).c_str());
    if (!client.is_open() || is_refusal(result)) return;
    if (part.locked == nullptr && client.writes(database)) part.locked = stock[database];
    part.steps.push_back({text, result});
  }

  void run_statements(Client & client) {
    const size_t database = has_second && number(3) == 0 ? 1 : 0;
    std::istringstream texts(database == 1 ? statement_in_second() : statement());
    if (client.cursor != nullptr && texts.str().find("DROP") != std::string::npos) return;  // SQLITE_LOCKED
    for (std::string text; client.is_open() && std::getline(texts, text, ';');)
      run_statement(client, database, text);
  }

  // Checks the database and a copy of it. Returns the digest of the copy.
  std::string check_and_copy(Client & client, size_t database) {
    const std::string check = run(*client.sql, "PRAGMA " + std::string(kSchemas[database]) + ".quick_check");
    STRCMP_EQUAL_TEXT("ok|", check.c_str(), context.c_str());
    // SQLite refuses a backup from inside a write transaction.
    const auto make_copy = client.writes(database) || number(2) == 0 ? serialized_copy : backup_copy;
    const std::unique_ptr<Sql> copy = make_copy(*client.sql, kSchemas[database]);
    CHECK_TEXT(copy != nullptr, context.c_str());
    STRCMP_EQUAL_TEXT("ok|", run(*copy, "PRAGMA integrity_check").c_str(), context.c_str());
    return run(*copy, kDigests[database]);
  }

  // Executes the steps in a transaction that is left open. Returns the first difference, or nothing.
  static std::string replay(Sql & state, const std::vector<ClientStep>& steps) {
    state.run("BEGIN");
    for (const ClientStep& step : steps) {
      const std::string expected = run(state, step.sql);
      if (expected != step.result) return step.sql + ": " + step.result + " instead of " + expected;
    }
    return "";
  }

  void check_committed(const ClientPart& part, size_t database) {
    stock[database] = backup_copy(*stock[database]);  // open transactions keep the old state
    STRCMP_EQUAL_TEXT("", replay(*stock[database], part.steps).c_str(), context.c_str());
    stock[database]->run("COMMIT");
    history[database].insert(run(*stock[database], kDigests[database]));
  }

  void check_saw_one_state(const ClientPart& part) {
    std::string difference;
    for (Sql* state : {part.snapshot.get(), part.locked.get()}) {
      if (state == nullptr) continue;
      difference = replay(*state, part.steps);
      state->run("ROLLBACK");
      if (difference.empty()) return;
    }
    FAIL((context + difference).c_str());
  }

  bool commit(Client & client) {
    const int code = client.sql->attempt("COMMIT");
    if (code != SQLITE_OK && !loses_leadership) CHECK_EQUAL(SQLITE_BUSY_SNAPSHOT, code);
    CHECK_FALSE(client.is_open());
    (code == SQLITE_OK ? committed : refused_commits)++;
    return code == SQLITE_OK;
  }

  void check_end(Client & client, bool is_committed) {
    for (size_t database = 0; database < (has_second ? 2 : 1); database++) {
      const ClientPart& part = client.parts[database];
      if (is_committed && part.locked != nullptr) {
        check_committed(part, database);
      } else {
        check_saw_one_state(part);
      }
      // An open cursor keeps the snapshot, which must be a state that the database has had.
      if (client.cursor != nullptr && !loses_leadership && number(4) == 0)
        CHECK_TEXT(history[database].contains(check_and_copy(client, database)), context.c_str());
    }
    read_on(client, kRandomRows);
  }

  void act(Client & client) {
    if (!client.is_open()) begin(client);
    const bool writes = client.writes(0) || client.writes(1);
    bool is_committed = false;
    if (!loses_leadership && number(writes ? 20 : 100) == 0) {
      const size_t database = has_second && number(2) == 0 ? 1 : 0;
      client.parts[database].steps.push_back({kDigests[database], check_and_copy(client, database)});
    } else if (number(writes ? 2 : 5) != 0) {
      run_statements(client);
    } else if (number(8) == 0) {
      client.sql->run("ROLLBACK");
    } else {
      is_committed = commit(client);
    }
    read_on(client, number(10));
    if (!client.is_open()) check_end(client, is_committed);
  }

  // The clients are connections of `process`, which uses the node of `machine`.
  void try_seed(uint32_t seed, Machine & leader, Machine & machine, Process & process) {
    random.seed(seed);
    loses_leadership = seed % 4 == 0;
    has_second = seed % 3 == 0;
    // Whether transactions get the write lock before they read must not depend on the speed of the machine.
    leader.node().timings().short_think_time = seed % 5 == 0 ? kLongTime : Clock::duration::zero();
    open_clients(process);
    for (int i = 0; i < 1500; i++) {
      context = "seed " + std::to_string(seed) + ", step " + std::to_string(i) + ": ";
      if (number(100) == 0) machine.checkpoint();
      if (loses_leadership && number(200) == 0) leader.lead();
      act(clients[static_cast<size_t>(number(4))]);
    }
    for (Client& client : clients) {
      if (client.is_open()) client.sql->run("ROLLBACK");
      read_on(client, kRandomRows);
      STRCMP_EQUAL_TEXT("ok|", run(*client.sql, "PRAGMA integrity_check").c_str(), context.c_str());
    }
    CHECK_TRUE(dump(*stock[0]) == dump(*clients[0].sql));
    if (has_second) CHECK_TRUE(run(*stock[1], kDigests[1]) == run(*clients[0].sql, kDigests[1]));
  }

  // `share`: of the seeds, one in so many is tried.
  void try_seeds(bool on_follower, bool in_guest, uint32_t share) {
    const char* seeds = std::getenv("DQLITE_DEFERRED_SEEDS");
    const uint32_t last = seeds != nullptr ? static_cast<uint32_t>(std::atoi(seeds)) : 12;
    for (uint32_t seed = last - (last - 1) / share; seed <= last; seed++) {
      Cluster cluster;
      Machine leader(cluster);
      std::optional<Machine> follower;
      Machine& machine = on_follower ? follower.emplace(cluster) : leader;
      Guest guest(machine);
      // Connections are closed before their nodes end, also after a failure.
      const std::shared_ptr<void> closing(nullptr, [this](void*) { clients.clear(); });
      try_seed(seed, leader, machine, in_guest ? static_cast<Process&>(guest) : machine);
    }
    CHECK(committed > 0 && refused_commits > 0);
  }
};

TEST(DeferredRandom, P14_they_are_serializable) {
  try_seeds(false, false, 1);
}

TEST(DeferredRandom, P14_they_are_serializable_in_a_guest) {
  try_seeds(false, true, 6);
}

TEST(DeferredRandom, P14_they_are_serializable_on_a_follower) {
  try_seeds(true, false, 6);
}

TEST(DeferredRandom, P14_they_are_serializable_in_a_guest_of_a_follower) {
  try_seeds(true, true, 6);
}
