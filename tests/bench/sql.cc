#include "tests/bench/sql.h"

#include <cstdlib>
#include <iostream>

namespace dqlite::bench {

void check(sqlite3* db, int code, const std::string& what) {
  if (code == SQLITE_OK || code == SQLITE_ROW || code == SQLITE_DONE) return;
  std::cerr << what << ": " << (db ? sqlite3_errmsg(db) : sqlite3_errstr(code)) << " ("
            << (db ? sqlite3_extended_errcode(db) : code) << ")" << std::endl;
  std::_Exit(1);  // not exit(): other threads may be running
}

void load_extension(const std::string& path) {
  sqlite3* loader = nullptr;
  check(loader, sqlite3_open(":memory:", &loader), "opening a memory database");
  sqlite3_db_config(loader, SQLITE_DBCONFIG_ENABLE_LOAD_EXTENSION, 1, nullptr);
  char* message = nullptr;
  if (sqlite3_load_extension(loader, path.c_str(), nullptr, &message) != SQLITE_OK) {
    std::cerr << path << ": " << message << std::endl;
    std::_Exit(1);
  }
  sqlite3_close(loader);
}

sqlite3* open(const std::string& uri) {
  constexpr int kBusyTimeoutMs = 5000;
  sqlite3* db = nullptr;
  int flags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_URI | SQLITE_OPEN_NOMUTEX;
  check(db, sqlite3_open_v2(uri.c_str(), &db, flags, nullptr), uri);
  if (uri.find("vfs=dqlite") == std::string::npos) sqlite3_busy_timeout(db, kBusyTimeoutMs);
  return db;
}

sqlite3_stmt* prepare(sqlite3* db, const std::string& sql) {
  sqlite3_stmt* statement = nullptr;
  check(db, sqlite3_prepare_v2(db, sql.c_str(), -1, &statement, nullptr), sql);
  return statement;
}

std::string first_value(sqlite3* db, const std::string& sql) {
  std::string value;
  const char* rest = sql.c_str();
  while (*rest) {
    sqlite3_stmt* statement = nullptr;
    check(db, sqlite3_prepare_v2(db, rest, -1, &statement, &rest), sql);
    if (!statement) break;
    int code = sqlite3_step(statement);
    check(db, code, sql);
    value.clear();
    if (code == SQLITE_ROW && sqlite3_column_text(statement, 0)) {
      value = reinterpret_cast<const char*>(sqlite3_column_text(statement, 0));
    }
    while (code == SQLITE_ROW) check(db, code = sqlite3_step(statement), sql);
    sqlite3_finalize(statement);
  }
  return value;
}

}  // namespace dqlite::bench
