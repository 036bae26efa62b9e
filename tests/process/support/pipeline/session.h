// A connection for the writers and readers of the pipeline test: takes SQL and its numbers, and returns the
// numbers of the last row. Whatever SQLite refuses becomes an exception.
//
// Used by one thread. Statements are prepared once and kept.
#pragma once

#include <sqlite3.h>

#include <cstdint>
#include <initializer_list>
#include <string>
#include <unordered_map>
#include <vector>

namespace dqlite::pipeline {

struct Refused {
  int code;  // extended result code
};

class Session {
 public:
  // `with_second` also attaches `second.db` of the same node as `second`. If an open fails, the process exits.
  Session(const std::string& uri, bool with_second);
  ~Session();
  Session(const Session&) = delete;
  Session& operator=(const Session&) = delete;

  // Runs a statement to its end. `sql` must be a literal, since its address is the key of the
  // prepared statement.
  std::vector<int64_t> run(const char* sql, std::initializer_list<int64_t> values = {});
  // Runs any SQL. Returns its rows as lines with '|' between columns, or the text of the error.
  std::string ask(const std::string& sql);
  [[nodiscard]] bool in_transaction() const { return sqlite3_get_autocommit(db_) == 0; }

 private:
  sqlite3* db_ = nullptr;
  std::unordered_map<const char*, sqlite3_stmt*> statements_;
};

}  // namespace dqlite::pipeline
