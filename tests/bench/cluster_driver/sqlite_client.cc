#include <sqlite3.h>

#include "tests/bench/cluster_driver/client.h"
#include "tests/bench/sql.h"

namespace dqlite::bench {
namespace {

class SqliteClient final : public Client {
 public:
  SqliteClient(const std::string& uri, const std::vector<std::string>& statements) : db_(open(uri)) {
    sqlite3_busy_timeout(db_, kBusyTimeoutMs);  // as the drivers of most languages do
    for (const std::string& sql : statements) statements_.push_back(prepare(db_, sql));
  }
  ~SqliteClient() override {
    for (sqlite3_stmt* statement : statements_) sqlite3_finalize(statement);
    sqlite3_close(db_);
  }
  SqliteClient(const SqliteClient&) = delete;
  SqliteClient& operator=(const SqliteClient&) = delete;

  Failure execute(size_t statement, const Keys& keys) override {
    sqlite3_stmt* prepared = statements_[statement];
    // SQLite numbers parameters in the order of their first use, whatever their names are.
    for (int i = sqlite3_bind_parameter_count(prepared); i > 0; i--) {
      sqlite3_bind_int64(prepared, i, keys.at(sqlite3_bind_parameter_name(prepared, i)[1] - '1'));
    }
    int code = SQLITE_ROW;
    while (code == SQLITE_ROW) code = sqlite3_step(prepared);
    if (code != SQLITE_DONE) return roll_back(prepared, code);
    sqlite3_reset(prepared);
    return {};
  }

 private:
  static constexpr int kBusyTimeoutMs = 5000;
  static constexpr int kNotLeader = SQLITE_IOERR | (40 << 8);
  static constexpr int kLeadershipLost = SQLITE_IOERR | (41 << 8);
  static constexpr int kNotCommitted = SQLITE_IOERR | (42 << 8);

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
  std::vector<sqlite3_stmt*> statements_;
};

}  // namespace

std::unique_ptr<Client> connect_to_sqlite(const std::string& uri,
                                          const std::vector<std::string>& statements) {
  return std::make_unique<SqliteClient>(uri, statements);
}

}  // namespace dqlite::bench
