// A connection whose results are tables for display. SQLITE_BUSY fails with kTimeout, and any other code with kRefused.
//
// One thread uses a connection. Only `interrupt` may be called by another.
#pragma once

#include <atomic>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "extension/programs/common/installed_files.h"
#include "extension/programs/common/library_call.h"
#include "extension/programs/ctl/terminal/result_text.h"
#include "extension/programs/ctl/terminal/table.h"

namespace dqlite::ctl {

// Loads SQLite and the extension. Must succeed before a connection is opened.
Status load_sqlite();

using launcher::call_library;
using launcher::file_uri;

class SqlConnection : public launcher::SqliteClient {
 public:
  static Result<SqlConnection> open(const std::string& uri, bool may_create = false);

  // Runs one statement. With `take_part`, it returns only the last part of a large result.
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

 private:
  // Runs the first statement of `sql`, and advances `sql` past it.
  Result<Table> query_first(const char*& sql, const Parameters& parameters, const TakeRows& take_part);
  Status describe_failure(const std::string& message) override;
  // Returns what the VFS says about the last failure, if anything.
  std::optional<std::string> vfs_text();

  int last_vfs_code_ = 0;  // of the failure that had `last_vfs_text_`
  std::optional<std::string> last_vfs_text_;
};

}  // namespace dqlite::ctl
