// A connection of the system's SQLite, which dqlite-ctl loads at run time so that it needs only the C library.
//
// One thread uses a connection. Only `interrupt` may be called by another.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "codec/base/status.h"
#include "extension/ctl/table.h"

struct sqlite3;
struct sqlite3_stmt;

namespace dqlite::ctl {

// Loads SQLite and the extension. Must succeed before a connection is opened.
Status load_sqlite();

// Returns the URI of a file, to which `?` and parameters may be appended.
std::string file_uri(const std::string& path);

class SqlConnection {
 public:
  using Parameters = std::vector<std::string>;

  static Result<SqlConnection> open(const std::string& uri, bool may_create = false);

  // Runs one statement. Its parameters are texts.
  Result<Table> query(const std::string& sql, const Parameters& parameters = {});
  // As `query`, but passes each row to `take` as soon as it is read.
  Status for_each_row(const std::string& sql, const Parameters& parameters,
                      const std::function<void(std::vector<Cell>)>& take);
  // As `query`. `percent` follows the calls of dqlite_progress(), which fail after a stop signal.
  Result<Table> query_with_progress(const std::string& sql, const Parameters& parameters,
                                    std::atomic<int>& percent);
  // Runs the statements of `sql` until one fails or a stop signal arrives, and passes the result of each to `take`.
  Status run_script(const std::string& sql, const std::function<void(const Table&)>& take);
  [[nodiscard]] bool has_open_transaction() const;
  void interrupt();

  // Replaces this connection's database with that of `source`, in one transaction. Calls `report` with the
  // percentage of the pages that are copied, and with 100 before the commit. A stop signal rolls the transaction back.
  Status copy_from(SqlConnection& source, const std::function<void(int)>& report);

 private:
  using Handle = std::unique_ptr<sqlite3, int (*)(sqlite3*)>;

  explicit SqlConnection(Handle handle) : handle_(std::move(handle)) {}

  // Runs the first statement of `sql`, and advances `sql` past it.
  Result<Table> run_first(const char*& sql, const Parameters& parameters);
  // As `run_first`, but calls `take` for each row.
  Status step_through(const char*& sql, const Parameters& parameters,
                      const std::function<void(sqlite3_stmt*)>& take);
  // Returns the reason for the result code `code` of the last call. SQLITE_BUSY is kTimeout, and all others are kRefused.
  Status failure(int code);

  Handle handle_;
};

}  // namespace dqlite::ctl
