// The fixture of the tests of databases that are stored page by page. The program's database is "db", and runs on `first`.
#pragma once

#include <CppUTest/TestHarness.h>

#include "tests/extension/programs/files/sample_database.h"
#include "tests/extension/programs/files/sqlite_process.h"

namespace dqlite::launcher::files::test {

struct DatabaseCluster : Utest {
  static constexpr uint64_t kLargeBytes = 96 << 10;

  DatabaseCluster() {
    for (Machine* machine : {&first, &second}) machine->follow_databases("db", kLargeBytes);
  }

  // Returns a transaction that takes a database above kLargeBytes.
  static std::string large_transaction(int number) {
    return transaction(number, replace_rows(number, 100, 40, 3000));
  }

  // These two leave the database open after transaction 1.
  void create(const std::string& name = "db", const std::string& journal_mode = "WAL") {
    program.emplace(first.files / name).run("PRAGMA journal_mode = " + journal_mode + ";" + transaction(1));
  }
  void start(const std::string& name = "db", const std::string& journal_mode = "WAL") {
    holder.emplace(first).hold();
    create(name, journal_mode);
    must_work(holder->flush());
  }
  void kill_within_transaction() {
    program->run(kSpillUncommitted);
    program.reset();
  }

  [[nodiscard]] bool is_paged(const std::string& name = "db") const {
    SqlDatabase database = value_of(SqlDatabase::open(first.store, "vfs=unix"));
    return value_of(Store(database).paged_keys()).contains("./" + name);
  }
  [[nodiscard]] int stored_transaction(const std::string& name = "db") const {
    return value_of(last_transaction(first.stored_files(), name));
  }
  static int transaction_in(const fs::path& directory) {
    return value_of(last_transaction(files_in(directory), "db"));
  }
  int successor_transaction() {
    must_work(Process(second).update());
    return transaction_in(second.files);
  }

  Scratch scratch;
  Machine first{scratch.path(), "n1"};
  Machine second{scratch.path(), "n2"};
  std::optional<Process> holder;
  std::optional<SqliteProcess> program;
};

}  // namespace dqlite::launcher::files::test
