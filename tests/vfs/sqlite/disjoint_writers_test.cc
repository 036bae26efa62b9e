// Threads of hosts and guests, on the leader and on followers, write to tables of their own. None gets SQLITE_BUSY.

#include <list>
#include <random>

#include "tests/vfs/sharing/machines.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP(DisjointWriters) {
  static constexpr int kTransactions = 12;

  // Returns a description of the first failure, or nothing.
  static std::string write(const Process& process, const std::string& table, std::mt19937 random) {
    Session sql(process, random() % 2 == 0 ? "&cache=shared" : "");
    sql.attach("second");
    const auto own_handler = [](void*, int) {
      std::this_thread::sleep_for(std::chrono::milliseconds(1));
      return 1;
    };
    if (random() % 4 == 0) sqlite3_busy_handler(sql.handle(), own_handler, nullptr);
    const auto read = [&](const std::string& schema) {
      return "SELECT v FROM " + schema + "." + table + ";";
    };
    const auto raise = [&](const std::string& schema) {
      return "UPDATE " + schema + "." + table + " SET v = v + 1;";
    };
    for (int i = 0; i < kTransactions; i++) {
      const std::string schema = random() % 3 == 0 ? "second" : "main";
      const std::vector<std::string> shapes[] = {
          {raise(schema), raise(schema)},
          {"BEGIN IMMEDIATE;" + read(schema), raise(schema), raise(schema) + "COMMIT"},
          {"BEGIN;" + read(schema) + raise(schema), raise(schema) + "COMMIT"},
          {"BEGIN;" + read(schema), raise(schema), raise(schema) + "COMMIT"},
          {"BEGIN;" + read("main"), raise("main") + read("second"), raise("second"), "COMMIT"}};
      for (const std::string& step : shapes[random() % std::size(shapes)]) {
        if (const int code = sql.attempt(step); code != SQLITE_OK)
          return step + " returned " + std::to_string(code) + ": " + sql.message() + "\n";
        // The application works between its statements.
        std::this_thread::sleep_for(std::chrono::milliseconds(random() % 16 == 0 ? 15 : random() % 2));
      }
    }
    const long sum = sql.number(read("main")) + sql.number(read("second"));
    return sum == 2L * kTransactions ? "" : table + " has the sum " + std::to_string(sum) + "\n";
  }

  static void run_seed(unsigned seed) {
    std::mt19937 random(seed);
    Cluster cluster;
    // A pause of the machine must not count as a deadlock.
    cluster.timings->long_hold = cluster.timings->deadlock_timeout = kLongTime;
    std::list<Machine> machines;
    std::list<Guest> guests;
    std::vector<const Process*> places;
    for (int i = 0; i < 3; i++) {
      Machine& machine = machines.emplace_back(cluster);
      places.insert(places.end(), random() % 3, &machine);
      for (auto left = 1 + random() % 2; left > 0; left--)
        places.insert(places.end(), 1 + random() % 3, &guests.emplace_back(machine));
    }
    for (const char* name : {"app.db", "second.db"}) {
      Session sql(machines.front(), "", name);
      for (size_t i = 0; i < places.size(); i++)
        sql.run("CREATE TABLE t" + std::to_string(i) + " AS SELECT 0 AS v");
    }
    for (Machine& machine : machines) machine.replicator().wait_idle();
    std::vector<std::future<std::string>> writers(places.size());
    for (size_t i = 0; i < places.size(); i++)
      writers[i] = std::async(std::launch::async, write, std::cref(*places[i]), "t" + std::to_string(i),
                              std::mt19937(random()));
    std::string failures;
    for (std::future<std::string>& writer : writers) failures += writer.get();
    STRCMP_EQUAL_TEXT("", failures.c_str(), ("seed " + std::to_string(seed)).c_str());
  }
};

TEST(DisjointWriters, no_transaction_is_refused) {
  const unsigned seeds = std::getenv("DQLITE_LONG") != nullptr ? 100 : 3;
  for (unsigned seed = 1; seed <= seeds; seed++) run_seed(seed);
}
