#include "tests/process/support/pipeline/session.h"

#include <cstdlib>
#include <iostream>

namespace dqlite::pipeline {
namespace {

[[noreturn]] void exit_with_cause(const std::string& uri, const std::string& error) {
  std::cerr << "cannot open " << uri << ": " << error << ": "
            << Session(":memory:", false).ask("SELECT dqlite_last_error()") << std::endl;
  std::_Exit(1);
}

}  // namespace

Session::Session(const std::string& uri, bool with_second) {
  const int flags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_URI | SQLITE_OPEN_NOMUTEX;
  const int code = sqlite3_open_v2(uri.c_str(), &db_, flags, nullptr);
  if (code != SQLITE_OK) exit_with_cause(uri, sqlite3_errmsg(db_));
  sqlite3_extended_result_codes(db_, 1);
  if (!with_second) return;
  std::string second = uri;
  const std::string name = "app.db";
  second.replace(second.find(name), name.size(), "second.db");
  const std::string answer = ask("ATTACH '" + second + "' AS second");
  if (!answer.empty()) exit_with_cause(second, answer);
}

Session::~Session() {
  for (const auto& [sql, statement] : statements_) sqlite3_finalize(statement);
  sqlite3_close(db_);
}

std::vector<int64_t> Session::run(const char* sql, std::initializer_list<int64_t> values) {
  sqlite3_stmt*& statement = statements_[sql];
  if (statement == nullptr) {
    const int code = sqlite3_prepare_v3(db_, sql, -1, SQLITE_PREPARE_PERSISTENT, &statement, nullptr);
    if (code != SQLITE_OK) throw Refused{code};
  }
  int parameter = 0;
  for (int64_t value : values) sqlite3_bind_int64(statement, ++parameter, value);
  std::vector<int64_t> row;
  int code = SQLITE_ROW;
  while ((code = sqlite3_step(statement)) == SQLITE_ROW) {
    row.clear();
    for (int i = 0; i < sqlite3_column_count(statement); i++) {
      row.push_back(sqlite3_column_int64(statement, i));
    }
  }
  sqlite3_reset(statement);
  if (code != SQLITE_DONE) throw Refused{code};
  return row;
}

std::string Session::ask(const std::string& sql) {
  std::string answer;
  char* message = nullptr;
  auto add_row = [](void* out, int count, char** values, char**) {
    auto& text = *static_cast<std::string*>(out);
    if (!text.empty()) text += '\n';
    for (int i = 0; i < count; i++) {
      if (i > 0) text += '|';
      text += values[i] != nullptr ? values[i] : "";
    }
    return 0;
  };
  if (sqlite3_exec(db_, sql.c_str(), add_row, &answer, &message) != SQLITE_OK) {
    answer = "error " + std::to_string(sqlite3_extended_errcode(db_)) + ": " + message;
    sqlite3_free(message);
  }
  return answer;
}

}  // namespace dqlite::pipeline
