// A connection of the system's SQLite, which dqlite-ctl loads at run time so that it needs only the C library.
//
// One thread uses a connection. Only `interrupt` may be called by another.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "codec/base/clock.h"
#include "codec/base/status.h"
#include "extension/programs/common/installed_files.h"
#include "extension/programs/ctl/terminal/result_text.h"
#include "extension/programs/ctl/terminal/table.h"

struct sqlite3;
struct sqlite3_stmt;

namespace dqlite::ctl {

// Loads SQLite and the extension. Must succeed before a connection is opened.
Status load_sqlite();

using launcher::file_uri;

// True if `sql` ends with a complete statement.
bool is_complete_sql(const std::string& sql);

class SqlConnection {
 public:
  using Parameters = std::vector<std::string>;

  static Result<SqlConnection> open(const std::string& uri, bool may_create = false);

  // Runs one statement. Its parameters are texts. With `take_part`, it returns only the last part of a large result.
  Result<Table> query(const std::string& sql, const Parameters& parameters = {},
                      const TakeRows& take_part = {});
  // As `query`, but passes each row to `take` as soon as it is read.
  Status for_each_row(const std::string& sql, const Parameters& parameters,
                      const std::function<Status(std::vector<Cell>)>& take);
  // As `query`. `percent` follows the calls of dqlite_progress(), which fail after a stop signal.
  Result<Table> query_with_progress(const std::string& sql, const Parameters& parameters,
                                    std::atomic<int>& percent);
  // Runs the statements of `sql` until one fails or a stop signal arrives. Passes the last part of each result to
  // `take_last`, and any earlier ones to `take_part`.
  Status run_script(const std::string& sql, const TakeRows& take_part, const TakeRows& take_last);
  [[nodiscard]] bool has_open_transaction() const;
  void interrupt();
  // Returns the extended result code of the last failure.
  [[nodiscard]] int last_code() const { return last_code_; }
  // As PRAGMA busy_timeout, but a stop signal ends the wait.
  void set_interruptible_busy_timeout(int timeout_ms);
  // Makes dqlite_progress() fail whenever `is_cancelled` returns true, until this is called with null.
  void set_cancel(std::function<bool()>* is_cancelled);

  // Replaces this connection's database with that of `source`, in one transaction. Calls `report` with the
  // percentage of the pages that are copied, and with 100 before the commit. A stop signal rolls the transaction back.
  Status copy_from(SqlConnection& source, const std::function<void(int)>& report);

 private:
  using Handle = std::unique_ptr<sqlite3, int (*)(sqlite3*)>;

  struct BusyWait {
    Clock::duration timeout{};
    Deadline deadline{};
  };

  explicit SqlConnection(Handle handle) : handle_(std::move(handle)) {}

  // Runs the first statement of `sql`, and advances `sql` past it.
  Result<Table> run_first(const char*& sql, const Parameters& parameters, const TakeRows& take_part);
  // As `run_first`, but calls `take` for each row.
  Status step_through(const char*& sql, const Parameters& parameters,
                      const std::function<Status(sqlite3_stmt*)>& take);
  // Returns the reason for the result code `code` of the last call. SQLITE_BUSY is kTimeout, and all others are kRefused.
  Status failure(int code);
  // Returns what the VFS says about the last failure, if anything.
  std::optional<std::string> vfs_text();

  std::unique_ptr<BusyWait> busy_wait_;  // outlives `handle_`
  Handle handle_;
  int last_code_ = 0;
  int last_vfs_code_ = 0;  // of the failure that had `last_vfs_text_`
  std::optional<std::string> last_vfs_text_;
};

}  // namespace dqlite::ctl
