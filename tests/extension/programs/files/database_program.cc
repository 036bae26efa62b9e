#include "tests/extension/programs/files/database_program.h"

#include <CppUTest/TestHarness.h>
#include <sqlite3.h>

#include <algorithm>
#include <fstream>

#include "tests/extension/programs/files/sample_database.h"

namespace dqlite::launcher::files::test {
namespace {

constexpr size_t kProgramDatabase = 0;
constexpr size_t kSmallDatabase = 2;
constexpr size_t kDescribedMoments = 60;
// Older versions can commit frames without checksums after a spill and a ROLLBACK TO, and lose them in a recovery.
constexpr int kVersionWithAllChecksums = 3050002;

size_t hash_of(const Files& files) {
  std::string all;
  for (const auto& [path, content] : files) all += path + content;
  return std::hash<std::string>()(all) % 10000;
}

}  // namespace

std::string DirectoryState::text() const {
  std::string text;
  for (const int number : transactions) text += std::to_string(number) + " | ";
  return text + "files " + std::to_string(hash_of(ordinary));
}

Files ordinary_files(const Files& files) {
  Files ordinary;
  for (const auto& [path, content] : files) {
    if (std::ranges::count(kDatabaseNames, main_file_of(path)) == 0) ordinary[path] = content;
  }
  return ordinary;
}

DatabaseProgram::DatabaseProgram(fs::path directory, const DirectoryState& found, std::mt19937& random,
                                 int& numbers, bool is_recoverable)
    : directory_(std::move(directory)),
      random_(random),
      numbers_(numbers),
      is_recoverable_(is_recoverable),
      ordinary_(found.ordinary) {
  for (size_t index = 0; index < databases_.size(); index++)
    databases_[index] = {.index = index, .committed = found.transactions[index]};
  record("start");
}

fs::path DatabaseProgram::path_of(const Database& database) const {
  return directory_ / kDatabaseNames[database.index];
}

// --- the model ---

void DatabaseProgram::record(const std::string& cause) {
  Moment& moment = history_.emplace_back(Moment{{}, ordinary_, cause});
  for (const Database& database : databases_) {
    moment.transactions[database.index] = database.undecided;
    moment.transactions[database.index].insert(database.committed);
  }
}

void DatabaseProgram::record(const Database& database, const Connection& connection,
                             const std::string& event) {
  record(kDatabaseNames[database.index] +
         (&connection == database.connections.data() ? ", program: " : ", tool: ") + event);
}

bool DatabaseProgram::has_had(const DirectoryState& state, size_t since,
                              const std::set<std::string>& ignored) const {
  return std::any_of(history_.begin() + since, history_.end(), [&](const Moment& moment) {
    for (size_t index = 0; index < kDatabaseNames.size(); index++) {
      if (!ignored.contains(kDatabaseNames[index]) &&
          !moment.transactions[index].contains(state.transactions[index]))
        return false;
    }
    return moment.ordinary == state.ordinary;
  });
}

bool DatabaseProgram::has_had(size_t database, int transaction, size_t since) const {
  return std::any_of(history_.begin() + since, history_.end(), [&](const Moment& moment) {
    return moment.transactions[database].contains(transaction);
  });
}

std::string DatabaseProgram::describe(size_t since) const {
  std::string text;
  for (size_t index = since - std::min(since, kDescribedMoments); index < history_.size(); index++) {
    text += (index == since ? "\n barrier " : "\n         ") + std::to_string(index) + ": ";
    for (const std::set<int>& possible : history_[index].transactions) {
      for (const int number : possible) text += std::to_string(number) + " ";
      text += "| ";
    }
    text += "files " + std::to_string(hash_of(history_[index].ordinary)) + " after " + history_[index].cause;
  }
  return text;
}

void DatabaseProgram::finish(Database& database, Connection& connection, const Operation& operation,
                             const SqliteProcess::Answer& answer) {
  // A connection that has seen the empty database keeps that schema while another one has the lock.
  const bool is_empty =
      answer.value.starts_with("no such table") && (database.committed == 0 || database.paused != nullptr);
  const bool is_locked = answer.code == SQLITE_BUSY || answer.code == SQLITE_PROTOCOL;
  CHECK_TEXT(answer.code == SQLITE_OK || is_empty || is_locked,
             (operation.name + ": " + answer.value + describe(now())).c_str());

  // A transaction counts as answered once any connection has read it.
  if (answer.code == SQLITE_OK && operation.reads_number &&
      database.undecided.erase(std::stoi(answer.value)) != 0)
    database.committed = std::stoi(answer.value);
  if (database.undecided.erase(operation.transaction) != 0 && answer.code == SQLITE_OK) {
    database.committed = operation.transaction;
    std::erase_if(database.undecided, [&](int number) { return number != database.pending.transaction; });
  }

  // After that error, SQLite fails the next checkpoint of the connection with an I/O error.
  if (answer.code == SQLITE_PROTOCOL) connection = {};
  if (operation.script == SqliteProcess::kClose) connection = {std::move(connection.process)};
  if (database.paused == nullptr && !fs::exists(path_of(database) += "-wal"))
    database.has_frames_without_checksums = false;
  record(database, connection, operation.name + (answer.code == SQLITE_OK ? " ends" : " fails"));
}

// --- choosing operations ---

SqliteProcess::Pause DatabaseProgram::random_pause() {
  using enum SqliteProcess::Step;
  const auto steps = one_of<uint8_t>({0, 0, 0, 0, kAnyStep, kAnyStep, kWrite, kSync, kBarrier, kMetadata});
  return {steps, static_cast<unsigned>(random_() % one_of({1, 4, 4, 30}))};
}

std::string DatabaseProgram::random_change(const Database& database, int number) {
  const bool is_small = database.index == kSmallDatabase;
  const unsigned first = random_() % (is_small ? 10 : 100);
  const unsigned count = is_small ? 2 : one_of({1, 1, 1, 3, 3, 10, 40});
  if (!one_in(6)) return replace_rows(number, first, count, is_small ? 100 : one_of({10, 300, 1500, 5000}));
  return "DELETE FROM item WHERE abs(id - " + std::to_string(first) + ") < " + std::to_string(2 * count) +
         ";";
}

DatabaseProgram::Operation DatabaseProgram::random_transaction(Database& database,
                                                               const Connection& connection) {
  const int number = ++numbers_;
  std::string name = "transaction " + std::to_string(number);
  std::string statements = random_change(database, number);
  bool spills = one_in(3);
  if (one_in(6)) {
    name += " with a savepoint";
    statements += kUndoneUpdates + random_change(database, number);

    // Only the -shm file tells of commits without checksums, and only the program's database is always followed by it.
    const bool lacks_checksums = spills && sqlite3_libversion_number() < kVersionWithAllChecksums;
    if (lacks_checksums)
      spills = database.index == kProgramDatabase && !connection.is_exclusive && !is_recoverable_;
    database.has_frames_without_checksums |= lacks_checksums && spills;
  }
  return {
      name + (spills ? " that spills" : ""),
      (spills ? "PRAGMA cache_size = 2;" : "PRAGMA cache_size = 10000;") + transaction(number, statements),
      number, true};
}

DatabaseProgram::Operation DatabaseProgram::random_checkpoint() {
  const std::string kind = one_of({"PASSIVE", "PASSIVE", "FULL", "RESTART", "TRUNCATE"});
  return {kind + " checkpoint", "PRAGMA wal_checkpoint(" + kind + ")"};
}

DatabaseProgram::Operation DatabaseProgram::change_mode(Database& database, Connection& connection) {
  for (Connection& other : database.connections) {
    if (&other != &connection) close(database, other);
  }

  std::string script = "PRAGMA journal_mode = WAL;";
  const unsigned choice = random_() % 8;
  if (choice == 0) {
    script = std::string("PRAGMA journal_mode = ") + one_of({"DELETE;", "TRUNCATE;", "PERSIST;"});
  } else if (choice == 1) {
    const int bytes = one_of({512, 1024, 4096, 4096, database.index == kSmallDatabase ? 2048 : 65536});
    script = "PRAGMA journal_mode = DELETE; PRAGMA page_size = " + std::to_string(bytes) +
             "; PRAGMA auto_vacuum = " + one_of({"NONE", "FULL"}) + "; VACUUM;" + script;
  } else if (choice == 2) {
    // A new connection in this mode has no -shm file.
    if (connection.has_no_journal || database.has_frames_without_checksums || one_in(2))
      close(database, connection);
    connection.is_exclusive = true;
    script = "PRAGMA locking_mode = EXCLUSIVE;" + (one_in(4) ? "" : script);
  } else if (choice == 3 && database.index == kProgramDatabase && !connection.is_exclusive &&
             !is_recoverable_) {
    connection.has_no_journal = true;
    script = "PRAGMA journal_mode = MEMORY;";
  }
  // SQLite keeps a stale cache if a connection leaves WAL mode without having read the commits of the others.
  return {script, (choice == 2 ? "" : "SELECT count(*) FROM sqlite_schema;") + script};
}

DatabaseProgram::Operation DatabaseProgram::random_operation(Database& database, Connection& connection) {
  const auto plain = [](const std::string& script) { return Operation{script, script}; };
  switch (random_() % 28) {
    case 0:
    case 1:
    case 2:
    case 3:
      return random_checkpoint();
    case 4:
    case 5:
      return change_mode(database, connection);
    case 6:
    case 7:
      return plain(SqliteProcess::kClose);
    case 8:
      return plain("VACUUM");
    case 9:
      return plain("PRAGMA wal_autocheckpoint = " + std::to_string(one_of({1, 8, 30})));
    case 10:
      return plain("PRAGMA journal_size_limit = " + std::to_string(one_of({-1, 0, 20000, 65536})));
    case 11:
      return plain(std::string("PRAGMA synchronous = ") + one_of({"OFF", "NORMAL", "FULL"}));
    case 12:
      return {"open transaction", kSpillUncommitted};
    case 13:
      return {"long read", std::string("BEGIN;") + kSelectTransaction, 0, true};
    case 14:
      return {"read", kSelectTransaction, 0, true};
    default:
      return random_transaction(database, connection);
  }
}

// --- running operations ---

void DatabaseProgram::step() {
  if (one_in(5)) return change_ordinary_file();

  Database& database = databases_[one_of({0, 0, 0, 1, 1, 2})];
  if (database.paused != nullptr) return step_paused(database);
  if (one_in(80)) return replace(database);
  if (one_in(60)) return restore(database);

  Connection& connection = database.connections[one_in(4) ? 1 : 0];
  if (one_in(25)) return maybe_kill(database, connection);

  const Operation operation = random_operation(database, connection);
  start(database, connection, operation, random_pause());
}

void DatabaseProgram::start(Database& database, Connection& connection, const Operation& operation,
                            SqliteProcess::Pause pause) {
  if (!connection.process) connection.process = std::make_unique<SqliteProcess>(path_of(database), random_());
  if (operation.transaction != 0) database.undecided.insert(operation.transaction);
  if (const auto answer = connection.process->start(operation.script, pause))
    return finish(database, connection, operation, *answer);

  database.paused = &connection;
  database.pending = operation;
  record(database, connection,
         operation.name + " pauses before step " + std::to_string(connection.process->next_step()));
}

void DatabaseProgram::step_paused(Database& database) {
  if (one_in(6)) return maybe_kill(database, *database.paused);
  if (!one_in(4)) return resume(database, random_pause());

  // Before 3.51.3, SQLite corrupts the database if the WAL restarts just after a checkpoint has begun. At a write or sync, it has not.
  const SqliteProcess::Step next = database.paused->process->next_step();
  const bool may_write = next == SqliteProcess::kWrite || next == SqliteProcess::kSync;
  Connection& other = database.connections[database.paused == database.connections.data() ? 1 : 0];
  if (!may_write || one_in(3)) return start(database, other, {"read", kSelectTransaction, 0, true});
  start(database, other, one_in(3) ? random_checkpoint() : random_transaction(database, other));
}

void DatabaseProgram::resume(Database& database, SqliteProcess::Pause pause) {
  Connection& connection = *database.paused;
  const auto answer = connection.process->resume(pause);
  if (!answer)
    return record(database, connection,
                  "pauses before step " + std::to_string(connection.process->next_step()));

  database.paused = nullptr;
  finish(database, connection, std::exchange(database.pending, {}), *answer);
}

void DatabaseProgram::maybe_kill(Database& database, Connection& connection) {
  if (connection.has_no_journal || database.has_frames_without_checksums) return;

  connection = {};
  database.paused = nullptr;
  database.pending = {};
  record(database, connection, "is killed");
}

void DatabaseProgram::rush() {
  Database& database = databases_[random_() % 2];
  if (database.paused != nullptr) resume(database);

  Connection& connection = database.connections[0];
  for (unsigned count = 2 + random_() % 10; count > 0; count--)
    start(database, connection, one_in(3) ? random_checkpoint() : random_transaction(database, connection));
}

void DatabaseProgram::close(Database& database, Connection& connection) {
  if (connection.process) start(database, connection, {"close", SqliteProcess::kClose});
}

void DatabaseProgram::settle(Database& database) {
  if (database.paused != nullptr) resume(database);
  close(database, database.connections[1]);
  Connection& connection = database.connections[0];
  start(database, connection, {"read", kSelectTransaction, 0, true});

  // If such a database has grown and shrunk unseen, only its next commit shows that it is between transactions.
  if (connection.is_exclusive && fs::exists(path_of(database) += "-journal")) {
    const int number = ++numbers_;
    start(database, connection, {"empty transaction", transaction(number, ""), number, true});
  }
}

void DatabaseProgram::settle() {
  for (Database& database : databases_) settle(database);
}

void DatabaseProgram::close() {
  for (Database& database : databases_) {
    settle(database);
    close(database, database.connections[0]);
  }
}

void DatabaseProgram::kill() {
  for (Database& database : databases_) database.connections = {};
}

fs::path DatabaseProgram::change_copy(Database& database) {
  fs::path copy = directory_.parent_path() / "replacement";
  fs::copy_file(path_of(database), copy);
  const int number = ++numbers_;
  SqliteProcess tool(copy, random_());
  tool.run(transaction(number, random_change(database, number)));
  tool.run(SqliteProcess::kClose);

  database.committed = number;
  database.undecided.clear();
  return copy;
}

// The closed database is copied, changed elsewhere, and then renamed or copied back.
void DatabaseProgram::replace(Database& database) {
  settle(database);
  close(database, database.connections[0]);

  const fs::path copy = change_copy(database);
  const bool renames = one_in(2);
  renames ? fs::rename(copy, path_of(database)) : write_file(path_of(database), content_at(copy));
  fs::remove(copy);
  record(kDatabaseNames[database.index] + (renames ? " is replaced" : " is overwritten"));
}

// The program checkpoints, copies a backup over its open database, and closes that. Or it dies, and a script deletes the WAL after the copy.
void DatabaseProgram::restore(Database& database) {
  settle(database);
  Connection& connection = database.connections[0];
  start(database, connection, {"checkpoint before a restore", "PRAGMA wal_checkpoint(FULL)"});

  const bool is_script = one_in(2);
  if (is_script) connection = {};
  const fs::path copy = change_copy(database);
  write_file(path_of(database), content_at(copy));
  fs::remove(copy);
  if (is_script) {
    for (const char* ending : {"-wal", "-shm"}) fs::remove(path_of(database) += ending);
  }
  database.has_frames_without_checksums = false;
  record(kDatabaseNames[database.index] + (is_script ? " is restored by a script" : " is restored"));
  close(database, connection);
}

void DatabaseProgram::change_ordinary_file() {
  const std::string name = one_of({"a.log", "log", "more/upload", "upload"});
  const std::string line = "line " + std::to_string(++numbers_) + "\n";
  if (name.ends_with("log")) {
    std::ofstream(directory_ / name, std::ios::app) << line;
    ordinary_[name] += line;
  } else if (one_in(4)) {
    fs::remove(directory_ / name);
    ordinary_.erase(name);
  } else {
    write_file(directory_ / name, ordinary_[name] = line);
  }
  record(name + " changes");
}

}  // namespace dqlite::launcher::files::test
