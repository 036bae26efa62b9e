// Several connections write to two databases, and their transactions depend on each other's proposals. Some of
// these are refused, lost with a leader, or never confirmed. There are small and large transactions, in one
// database and in both, and changes of the schema.

#include <random>
#include <set>

#include "tests/vfs/fixture.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

namespace {

constexpr int kMixedWriters = 6;
constexpr int kOfEachWriter = 60;  // transactions by each writer

enum class MixedOutcome : uint8_t { kCommitted, kRefused, kUnknown };

struct MixedWork {
  TestNode& node;
  std::mutex mutex;
  std::map<int, MixedOutcome> outcomes;
  std::string complaints;
  std::atomic<int> writers_left{kMixedWriters};
  std::atomic<size_t> decided{0};
};

std::string attach_two(const TestNode& node) {
  return "ATTACH 'file:" + node.directory() + "/two.db?vfs=dqlite' AS two";
}

// Returns the SQL of a transaction. It puts a row with the number `id` into `t`, which tells what else the
// transaction does.
std::string mixed_transaction(int way, int id) {
  const std::string number = std::to_string(id);
  const std::string row = "INSERT INTO main.t VALUES(" + number + ", ";
  switch (way) {
    case 0:
      return row + "'small', NULL)";
    case 1:  // both databases
      return "BEGIN; " + row + "'both', " + number + "); INSERT INTO two.t(id) VALUES(" + number +
             "); COMMIT";
    case 2:  // reads a row of the other database, which it locks and does not change
      return "BEGIN IMMEDIATE; " + row + "'read', (SELECT id FROM two.t ORDER BY n DESC LIMIT 1)); COMMIT";
    case 3:
      return "BEGIN IMMEDIATE; " + row + "randomblob(40000), NULL); COMMIT";
    case 4: {
      const std::string table = "d" + number;
      return "BEGIN IMMEDIATE; CREATE TABLE " + table + "(x); INSERT INTO " + table + " VALUES(" + number +
             "); " + row + "'table', NULL); COMMIT";
    }
    default:
      return "BEGIN; SELECT count(*) FROM t; " + row + "'late', NULL); COMMIT";
  }
}

void write_on(MixedWork& shared, int writer) {
  std::mt19937_64 random(static_cast<uint64_t>(writer));
  Sql sql(shared.node, "app.db", writer == 0 ? "&timeout=15ms" : "");
  sql.run(attach_two(shared.node));
  for (int i = 0; i < kOfEachWriter; i++) {
    const int id = writer * 1000 + i + 1;
    const std::string text = mixed_transaction(static_cast<int>(random() % 6), id);
    MixedOutcome outcome = MixedOutcome::kRefused;
    for (;;) {
      const int code = sql.attempt(text);
      if (sqlite3_get_autocommit(sql.handle()) == 0) sql.attempt("ROLLBACK");
      if (code == SQLITE_OK) outcome = MixedOutcome::kCommitted;
      if (code == codec::kLeadershipLost) outcome = MixedOutcome::kUnknown;
      if (outcome != MixedOutcome::kRefused) break;
      if ((code & 0xff) == SQLITE_BUSY || code == codec::kNotLeader) continue;
      if (code == codec::kNotCommitted && random() % 2 == 0) continue;
      if (code == codec::kNotCommitted) break;
      std::lock_guard lock(shared.mutex);
      shared.complaints += text + ": " + std::to_string(code) + " " + sql.message() + "\n";
      break;
    }
    // This statement is not repeated, whatever its outcome.
    sql.attempt("INSERT INTO two.t(id) VALUES(-" + std::to_string(id) + ")");
    std::lock_guard lock(shared.mutex);
    shared.outcomes[id] = outcome;
    shared.decided++;
  }
  shared.writers_left--;
}

void disturb(MixedWork& shared) {
  std::mt19937_64 random(99);
  FakeReplicator& cluster = shared.node.cluster();
  while (shared.writers_left > 0) {
    const size_t until = shared.decided + 1 + random() % 8;
    while (shared.writers_left > 0 && shared.decided < until) std::this_thread::yield();
    switch (random() % 4) {
      case 0:
      case 1:
        cluster.refuse_proposal(1 + random() % 6, 1 + random() % 2);
        break;
      case 2:
        cluster.pause();
        std::this_thread::yield();
        cluster.lose_leadership(random() % 2 == 0);
        cluster.resume();
        cluster.gain_leadership();
        break;
      default:
        (void)shared.node.storage().checkpointer().checkpoint_locally(std::chrono::steady_clock::now() +
                                                                      std::chrono::seconds(10));
    }
  }
}

}  // namespace

TEST_GROUP(TwoDatabaseStress) {
  TemporaryDirectory directory;
  TemporaryDirectory elsewhere;

  static void check_rows(const MixedWork& shared, Sql& sql) {
    std::set<int> present;
    std::istringstream ids(sql.rows("SELECT id FROM t"));
    for (int id = 0; ids >> id;) present.insert(id);
    for (const auto& [id, outcome] : shared.outcomes) {
      const bool found = present.contains(id);
      if (outcome == MixedOutcome::kCommitted && !found) FAIL("an acknowledged transaction is lost");
      if (outcome == MixedOutcome::kRefused && found) FAIL("a refused transaction is there");
    }
    STRCMP_EQUAL("",
                 sql.rows("SELECT id, other FROM main.t WHERE other NOT IN (SELECT id FROM two.t)").c_str());
    STRCMP_EQUAL("",
                 sql.rows("SELECT id FROM two.t WHERE id > 0 AND id NOT IN (SELECT id FROM main.t)").c_str());
    std::istringstream tables(sql.rows("SELECT id FROM t WHERE x = 'table'"));
    for (std::string id; tables >> id;) STRCMP_EQUAL(id.c_str(), sql.value("SELECT x FROM d" + id).c_str());
    STRCMP_EQUAL("ok", sql.value("PRAGMA integrity_check").c_str());
  }
};

TEST(TwoDatabaseStress, refused_proposals_take_all_that_depends_on_them_and_nothing_else) {
  const TransactionLimits limits{.memory_bytes = 3 * 4096, .fragment_bytes = 9000, .fragments_in_flight = 2};
  TestNode node(directory.path(), {}, limits);
  Sql sql(node);
  sql.run(attach_two(node));
  sql.run("CREATE TABLE main.t(id INTEGER PRIMARY KEY, x, other)");
  sql.run("CREATE TABLE two.t(n INTEGER PRIMARY KEY, id)");
  sql.run("INSERT INTO two.t(id) VALUES(0)");
  MixedWork shared{node, {}, {}, {}};
  std::vector<std::thread> threads;
  for (int i = 0; i < kMixedWriters; i++) threads.emplace_back([&shared, i] { write_on(shared, i); });
  threads.emplace_back([&shared] { disturb(shared); });
  for (std::thread& thread : threads) thread.join();
  STRCMP_EQUAL("", shared.complaints.c_str());
  node.cluster().refuse_proposal(1, 0);
  node.cluster().gain_leadership();
  node.cluster().wait_idle();
  check_rows(shared, sql);

  TestNode follower(elsewhere.path(), node.cluster().log(), limits);
  node.checkpoint();
  follower.checkpoint();
  for (const char* name : {"/app.db", "/two.db"}) {
    CHECK_TRUE(file_content(node.directory() + name) == file_content(follower.directory() + name));
  }
}
