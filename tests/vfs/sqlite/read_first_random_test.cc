// Transactions of several connections, interleaved at random in one thread. Then stock SQLite executes the
// committed ones one after the other, in the order of their commits: all results and the final state must be
// equal.

#include <random>
#include <utility>

#include "tests/vfs/sharing/machines.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

namespace {

struct ClientStep {
  std::string sql;
  std::string result;
};

struct Client {
  std::unique_ptr<Session> sql;
  std::vector<ClientStep> steps;  // what the open transaction has done
  sqlite3_stmt* cursor = nullptr;
  int next_id = 0;  // of the cursor

  [[nodiscard]] bool is_open() const { return sqlite3_get_autocommit(sql->handle()) == 0; }
  [[nodiscard]] bool writes() const { return sqlite3_txn_state(sql->handle(), "main") == SQLITE_TXN_WRITE; }
};

constexpr int kRandomRows = 300;
constexpr const char* kRandomTables =
    "CREATE TABLE t(id INTEGER PRIMARY KEY, v, x); CREATE TABLE u(id INTEGER PRIMARY KEY, v, x);"
    "CREATE TABLE log(id INTEGER PRIMARY KEY, x); CREATE INDEX by_v ON t(v);"
    "CREATE TABLE w(k TEXT PRIMARY KEY, v, x) WITHOUT ROWID;"
    "WITH RECURSIVE k(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM k WHERE i < 299) "
    "INSERT INTO t SELECT i, i, zeroblob(300) FROM k; INSERT INTO u SELECT id, v, x FROM t;"
    "INSERT INTO w SELECT id, v, x FROM t";
constexpr const char* kSecondTable =
    "CREATE TABLE second.s(id INTEGER PRIMARY KEY, v, x); INSERT INTO s SELECT * FROM t";

}  // namespace

TEST_GROUP(ReadFirstRandom) {
  std::mt19937 random;
  bool loses_leadership = false;
  bool has_second = false;  // a second database is attached
  std::unique_ptr<Sql> stock;
  std::vector<Client> clients;
  std::string place;  // of a failure
  int committed = 0;

  int number(int most) {
    return static_cast<int>(random() % static_cast<uint32_t>(most));
  }
  std::string row() {
    return std::to_string(number(kRandomRows));
  }
  std::string statement() {
    switch (number(40)) {
      case 12:  // a statement that may be refused halfway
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
        return "CREATE TABLE IF NOT EXISTS c AS SELECT id FROM u WHERE id < 9; DROP TABLE c";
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
  // A transaction that changes the second database changes the first one, too. Otherwise not even stock SQLite
  // would order it with those that only read the second one.
  std::string statement_with_second() {
    const std::string some_rows = " WHERE id / 30 = " + std::to_string(number(10));
    if (number(2) == 0) return "SELECT sum(v) FROM s" + some_rows;
    return "UPDATE u SET v = v + 1 WHERE id = " + row() + "; UPDATE s SET v = v + 1" + some_rows;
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
    stock = std::make_unique<Sql>(":memory:");
    stock->run("ATTACH ':memory:' AS second");
    for (Sql* sql : std::array<Sql*, 2>{stock.get(), clients[0].sql.get()}) {
      sql->run(kRandomTables);
      if (has_second) sql->run(kSecondTable);
    }
    if (has_second) {
      for (Client& client : clients) client.sql->run("SELECT v FROM s WHERE id = 0");
    }
    for (Client& client : clients) client.sql->busy_timeout(0);
  }

  void begin(Client & client) {
    if (number(60) == 0) check_refusal(client, "VACUUM", run(*client.sql, "VACUUM"));
    client.sql->run("BEGIN");
    client.steps.clear();
    if (has_second) client.sql->run("SELECT 1 FROM u, s WHERE u.id = 0 AND s.id = 0");
    if (number(4) != 0) return;
    // The cursor stays open beside the statements of the transaction, and after its end.
    sqlite3_prepare_v2(client.sql->handle(), "SELECT id FROM u ORDER BY id", -1, &client.cursor, nullptr);
    client.next_id = 0;
    read_on(client, 1);
  }

  // Reads rows of the cursor, which must come in order. Ends it after the last row, or if it is refused.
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
      CHECK(code == SQLITE_DONE || code == SQLITE_BUSY || code == SQLITE_ABORT || loses_leadership);
    }
  }

  void check_refusal(Client & client, const std::string& text, const std::string& result) {
    if (!result.starts_with("error") || (loses_leadership && !client.is_open())) return;
    for (const int code : {SQLITE_BUSY, SQLITE_BUSY_SNAPSHOT}) {
      if (result == "error " + std::to_string(code)) return;
    }
    FAIL((place + text + ": " + result + " " + client.sql->sentence()).c_str());
  }

  void run_statement(Client & client) {
    const bool writes = client.writes();
    const std::string text = has_second && number(5) == 0 ? statement_with_second() : statement();
    if (client.cursor != nullptr && text.find("DROP") != std::string::npos) return;  // SQLITE_LOCKED
    const std::string result = run(*client.sql, text);
    if (!result.starts_with("error")) return client.steps.push_back({text, result});
    check_refusal(client, text, result);
    // A client that goes on after the error commits all statements that succeeded, or none.
    const bool is_one_statement = text.find(';') == std::string::npos;
    if (client.is_open() && !(writes && is_one_statement && number(2) == 0)) client.sql->run("ROLLBACK");
  }

  void commit(Client & client) {
    const bool writes = client.writes();
    const int code = client.sql->attempt("COMMIT");
    if (code != SQLITE_OK && !loses_leadership) CHECK_EQUAL(SQLITE_BUSY_SNAPSHOT, code);
    CHECK_FALSE(client.is_open());
    if (code != SQLITE_OK || !writes) return;
    committed++;
    stock->run("BEGIN");
    for (const ClientStep& step : client.steps) {
      const std::string expected = run(*stock, step.sql);
      if (expected == step.result) continue;
      FAIL((place + step.sql + ": " + step.result + " instead of " + expected).c_str());
    }
    stock->run("COMMIT");
  }

  void act(Client & client) {
    if (!client.is_open()) begin(client);
    if (client.steps.size() < 2 || number(client.writes() ? 2 : 5) != 0) {
      run_statement(client);
    } else if (number(8) == 0) {
      client.sql->run("ROLLBACK");
    } else {
      commit(client);
    }
    read_on(client, number(10));
    if (!client.is_open()) read_on(client, kRandomRows);
  }

  // The clients are connections of `process`, which uses the node of `machine`.
  void try_seed(uint32_t seed, Machine & leader, Machine & machine, Process & process) {
    random.seed(seed);
    loses_leadership = seed % 4 == 0;
    has_second = seed % 3 == 0;
    open_clients(process);
    for (int i = 0; i < 1500; i++) {
      place = "seed " + std::to_string(seed) + ", step " + std::to_string(i) + ": ";
      if (number(100) == 0) machine.checkpoint();
      if (loses_leadership && number(200) == 0) leader.lead();
      act(clients[static_cast<size_t>(number(4))]);
    }
    for (Client& client : clients) {
      if (client.is_open()) client.sql->run("ROLLBACK");
      read_on(client, kRandomRows);
      STRCMP_EQUAL_TEXT("ok|", run(*client.sql, "PRAGMA integrity_check").c_str(), place.c_str());
    }
    CHECK_TRUE(dump(*stock) == dump(*clients[0].sql));
    if (has_second) CHECK_TRUE(stock->rows("SELECT v FROM s") == clients[0].sql->rows("SELECT v FROM s"));
  }

  // `share`: of the seeds, one in so many is tried.
  void try_seeds(bool on_follower, bool in_guest, uint32_t share) {
    const char* seeds = std::getenv("DQLITE_READ_FIRST_SEEDS");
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
    CHECK(committed > 0);
  }
};

TEST(ReadFirstRandom, P14_they_are_serializable) {
  try_seeds(false, false, 1);
}

TEST(ReadFirstRandom, P14_they_are_serializable_in_a_guest) {
  try_seeds(false, true, 6);
}

TEST(ReadFirstRandom, P14_they_are_serializable_on_a_follower) {
  try_seeds(true, false, 6);
}

TEST(ReadFirstRandom, P14_they_are_serializable_in_a_guest_of_a_follower) {
  try_seeds(true, true, 6);
}
