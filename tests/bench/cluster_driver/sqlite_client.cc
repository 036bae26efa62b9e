#include <sqlite3.h>

#include <unordered_map>

#include "tests/bench/cluster_driver/client.h"
#include "tests/bench/sql.h"

namespace dqlite::bench {
namespace {

class SqliteClient final : public Client {
 public:
  SqliteClient(const std::string& uri, const std::vector<std::string>& statements) : db_(open(uri)) {
    sqlite3_busy_timeout(db_, kBusyTimeoutMs);  // as the drivers of most languages do
    for (const std::string& sql : statements) statement_for(sql);
  }
  ~SqliteClient() override {
    for (const auto& [sql, statement] : statements_) sqlite3_finalize(statement);
    sqlite3_close(db_);
  }
  SqliteClient(const SqliteClient&) = delete;
  SqliteClient& operator=(const SqliteClient&) = delete;

  Failure execute(const std::string& sql, const Values& values, Rows* rows) override {
    sqlite3_stmt* prepared = statement_for(sql);
    // SQLite numbers parameters in the order of their first use, whatever their names are.
    for (int i = sqlite3_bind_parameter_count(prepared); i > 0; i--) {
      sqlite3_bind_int64(prepared, i, values.at(sqlite3_bind_parameter_name(prepared, i)[1] - '1'));
    }

    int code = sqlite3_step(prepared);
    for (; code == SQLITE_ROW; code = sqlite3_step(prepared)) {
      if (rows) rows->push_back(columns_of(prepared));
    }
    if (code != SQLITE_DONE) return roll_back(prepared, code);
    sqlite3_reset(prepared);
    return {};
  }

 private:
  static constexpr int kBusyTimeoutMs = 5000;
  static constexpr int kNotLeader = SQLITE_IOERR | (40 << 8);
  static constexpr int kLeadershipLost = SQLITE_IOERR | (41 << 8);
  static constexpr int kNotCommitted = SQLITE_IOERR | (42 << 8);

  static Values columns_of(sqlite3_stmt* statement) {
    Values columns(sqlite3_column_count(statement));
    for (size_t i = 0; i < columns.size(); i++) columns[i] = sqlite3_column_int64(statement, i);
    return columns;
  }

  sqlite3_stmt* statement_for(const std::string& sql) {
    sqlite3_stmt*& statement = statements_[sql];
    if (!statement) statement = prepare(db_, sql.substr(0, sql.find(" FOR UPDATE")));
    return statement;
  }

  Failure roll_back(sqlite3_stmt* failed, int code) {
    const int extended = sqlite3_extended_errcode(db_);
    const bool can_retry = code == SQLITE_BUSY || extended == kNotLeader || extended == kLeadershipLost ||
                           extended == kNotCommitted;
    if (!can_retry) check(db_, code, sqlite3_sql(failed));
    sqlite3_reset(failed);
    if (!sqlite3_get_autocommit(db_)) first_value(db_, "ROLLBACK");
    return {std::string(sqlite3_errstr(code)) + " (" + std::to_string(extended) + ")",
            extended == kLeadershipLost};
  }

  sqlite3* db_;
  std::unordered_map<std::string, sqlite3_stmt*> statements_;  // by their text
};

}  // namespace

std::unique_ptr<Client> connect_to_sqlite(const std::string& uri,
                                          const std::vector<std::string>& statements) {
  return std::make_unique<SqliteClient>(uri, statements);
}

}  // namespace dqlite::bench
