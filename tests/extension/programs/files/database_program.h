// A program that changes several SQLite databases and some ordinary files at random, and the model of what its directory has held.
// Each database has two processes: the program itself, and a command-line tool. One of them may be paused within SQLite.
#pragma once

#include <array>
#include <memory>
#include <random>
#include <set>
#include <string>
#include <vector>

#include "tests/extension/programs/files/machines.h"
#include "tests/extension/programs/files/sqlite_process.h"

namespace dqlite::launcher::files::test {

// The program's own database, one that grows above the threshold and shrinks again, and one that stays small.
inline const std::array<std::string, 3> kDatabaseNames{"data.db", "more/second.db", "small.db"};

// The logical content of a directory.
struct DirectoryState {
  std::array<int, kDatabaseNames.size()> transactions{};  // the last of each database
  Files ordinary{};

  [[nodiscard]] std::string text() const;
};

// Returns the files that belong to no database.
Files ordinary_files(const Files& files);

class DatabaseProgram {
 public:
  // `numbers` is the last number of a transaction, on any machine. With `is_recoverable`, the program uses no mode in which SQLite itself
  // loses commits in a crash.
  DatabaseProgram(fs::path directory, const DirectoryState& found, std::mt19937& random, int& numbers,
                  bool is_recoverable);

  // Starts, continues or kills one operation.
  void step();
  // Commits and checkpoints so often that a WAL restarts several times.
  void rush();
  // Ends all operations and transactions, and recovers all databases. The program's connections stay open.
  void settle();
  void close();
  void kill();

  // A *moment* is an index into the history of the directory.
  [[nodiscard]] size_t now() const { return history_.size() - 1; }
  // Ignores the databases with the names `ignored`.
  [[nodiscard]] bool has_had(const DirectoryState& state, size_t since,
                             const std::set<std::string>& ignored) const;
  [[nodiscard]] bool has_had(size_t database, int transaction, size_t since) const;
  [[nodiscard]] std::string describe(size_t since) const;

 private:
  struct Operation {
    std::string name;
    std::string script;
    int transaction = 0;  // that it commits
    bool reads_number = false;
  };
  struct Connection {
    std::unique_ptr<SqliteProcess> process;
    bool is_exclusive = false;
    bool has_no_journal = false;  // true if a kill would corrupt the database
  };
  struct Database {
    size_t index = 0;
    std::array<Connection, 2> connections{};
    Connection* paused = nullptr;
    Operation pending{};  // of `paused`

    int committed = 0;
    // The transactions that are under way, or whose writer was killed. A recovery may commit those until the next COMMIT returns.
    std::set<int> undecided{};
    bool has_frames_without_checksums = false;  // true if a recovery could lose commits
  };
  struct Moment {
    std::array<std::set<int>, kDatabaseNames.size()> transactions;  // one of each set is the last
    Files ordinary;
    std::string cause;
  };

  bool one_in(unsigned count) { return random_() % count == 0; }
  template <typename T>
  T one_of(std::initializer_list<T> choices) {
    return choices.begin()[random_() % choices.size()];
  }
  [[nodiscard]] fs::path path_of(const Database& database) const;
  SqliteProcess::Pause random_pause();

  Operation random_operation(Database& database, Connection& connection);
  Operation random_transaction(Database& database, const Connection& connection);
  Operation random_checkpoint();
  Operation change_mode(Database& database, Connection& connection);
  std::string random_change(const Database& database, int number);

  void start(Database& database, Connection& connection, const Operation& operation,
             SqliteProcess::Pause pause = {});
  void step_paused(Database& database);
  void resume(Database& database, SqliteProcess::Pause pause = {});
  void finish(Database& database, Connection& connection, const Operation& operation,
              const SqliteProcess::Answer& answer);
  void maybe_kill(Database& database, Connection& connection);
  void settle(Database& database);
  void close(Database& database, Connection& connection);
  void replace(Database& database);
  void restore(Database& database);
  // Returns the path of a copy of the main file with a further transaction, which then counts as committed.
  fs::path change_copy(Database& database);
  void change_ordinary_file();
  void record(const std::string& cause);
  void record(const Database& database, const Connection& connection, const std::string& event);

  const fs::path directory_;
  std::mt19937& random_;
  int& numbers_;
  const bool is_recoverable_;
  std::array<Database, kDatabaseNames.size()> databases_;
  Files ordinary_;
  std::vector<Moment> history_;
};

}  // namespace dqlite::launcher::files::test
