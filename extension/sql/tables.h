// The tables dqlite_cluster, dqlite_databases, dqlite_status, dqlite_verify and dqlite_health. Each gets all its rows
// from an admin command (extension/server/admin/table_rows.h) when a statement begins to read it. SQLite calls them on
// application threads.
#pragma once

#include <span>
#include <utility>

#include "extension/node/report/report_rows.h"
#include "extension/server/admin/admin_command.h"
#include "vfs/os/sqlite_api.h"

namespace dqlite::extension {

// Returns the arguments of an SQL function. A blob counts as NULL, because no admin command takes one.
SqlRow row_of_arguments(std::span<sqlite3_value*> arguments);
// Sets the result of `context`. It is NULL for a column that a host of the previous release has not sent.
void return_column(sqlite3_context* context, const SqlRow& row, size_t column);

// Returns the encoded report of the node at an address, or in a directory that this process has opened. `scope` is not kOwnView.
Result<SqlRows> report_rows_of(sqlite3* handle, std::string node, HealthScope scope, const CommandCall& call);

// Returns an SQLite result code.
int register_tables(sqlite3* handle);

// The cursor of a table (read_only_table.h) whose rows are all computed before the first one is read. A derived class
// adds `filter`, which calls `start_with`.
class RowCursor : public sqlite3_vtab_cursor {
 public:
  RowCursor() : sqlite3_vtab_cursor{} {}

  int next() {
    position_++;
    return SQLITE_OK;
  }

  [[nodiscard]] bool is_at_end() const { return position_ >= rows_.size(); }

  int column(sqlite3_context* context, int number) const {
    return_column(context, row(), static_cast<size_t>(number));
    return SQLITE_OK;
  }

  [[nodiscard]] sqlite3_int64 row_id() const { return static_cast<sqlite3_int64>(position_) + 1; }

 protected:
  [[nodiscard]] const SqlRow& row() const { return rows_[position_]; }

  int start_with(SqlRows rows) {
    rows_ = std::move(rows);
    position_ = 0;
    return SQLITE_OK;
  }

 private:
  SqlRows rows_;
  size_t position_ = 0;
};

}  // namespace dqlite::extension
