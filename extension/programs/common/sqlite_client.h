// A connection of the system's SQLite. The programs load that library at run time, so that they need only the C library,
// and make all their calls to it through this file.
//
// One thread uses a connection. Only `interrupt` may be called by another. A subclass may word and classify the failures.
#pragma once

#include <sqlite3.h>

#include <functional>
#include <initializer_list>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "codec/base/clock.h"
#include "codec/base/status.h"
#include "codec/bytes.h"

namespace dqlite::launcher {

// A text is bound as a blob, because a file's name may have any bytes.
struct SqlValue {
  SqlValue(int64_t number) : value(number) {}                         // NOLINT: implicit on purpose
  SqlValue(uint64_t number) : value(static_cast<int64_t>(number)) {}  // NOLINT
  SqlValue(ByteView bytes) : value(bytes) {}                          // NOLINT
  SqlValue(const std::string& text) : value(as_bytes(text)) {}        // NOLINT

  std::variant<int64_t, ByteView> value;
};

// The current row of a statement.
class SqlRow {
 public:
  explicit SqlRow(sqlite3_stmt* statement) : statement_(statement) {}

  [[nodiscard]] int size() const;
  [[nodiscard]] std::string name(int column) const;
  [[nodiscard]] int type(int column) const;
  [[nodiscard]] int64_t number(int column) const;
  [[nodiscard]] uint64_t bits(int column) const { return static_cast<uint64_t>(number(column)); }
  [[nodiscard]] double real(int column) const;
  [[nodiscard]] ByteView bytes(int column) const;
  // Returns the bytes of a blob, and any other value as UTF-8.
  [[nodiscard]] std::string text(int column) const;

 private:
  sqlite3_stmt* const statement_;
};

class SqliteClient {
 public:
  using Values = std::initializer_list<SqlValue>;
  using Parameters = std::vector<std::string>;  // bound as texts
  using TakeRow = std::function<Status(const SqlRow&)>;
  // Returns false to cancel the operation.
  using ProgressHandler = std::function<bool(int64_t done, int64_t total)>;

  SqliteClient() = default;
  SqliteClient(SqliteClient&&) = default;
  SqliteClient& operator=(SqliteClient&&) = default;
  virtual ~SqliteClient() = default;

  // `flags` are added to SQLITE_OPEN_READWRITE. After a failure, only `last_code` and `last_dqlite_error` may be called.
  Status connect(const std::string& name, int flags = SQLITE_OPEN_CREATE);
  [[nodiscard]] bool is_connected() const { return is_connected_; }
  // Keeps the connection, and with it the node, open until the process exits.
  void keep_open();

  // Runs one statement, which stays prepared. `sql` must be a literal, because its address identifies the statement.
  Status run(const char* sql, Values values = {}, const std::function<void(const SqlRow&)>& take = {});
  // As `run`. Returns the first column of the last row, or 0.
  Result<int64_t> number(const char* sql, Values values = {});
  // Runs the first statement of `sql`, and advances `sql` past it. A failure of `take` ends the statement.
  Status run_first(const char*& sql, const Parameters& parameters, const TakeRow& take);
  // Runs statements until one fails, and ignores their rows.
  Status run_script(const char* sql);
  // Replaces this connection's database with that of `source`, in one transaction. Calls `report` with the percentage of the
  // pages that are copied, and with 100 before the commit. A failure of `check_cancelled` rolls the transaction back.
  Status copy_from(SqliteClient& source, const std::function<void(int)>& report, Status (*check_cancelled)());

  [[nodiscard]] bool has_open_transaction() const;
  void interrupt();
  // As PRAGMA busy_timeout, but a failure of `check_cancelled` ends the wait.
  void set_busy_timeout(int timeout_ms, Status (*check_cancelled)());
  // Passes the extension's calls of dqlite_progress() to `handler`, which may be empty.
  void set_progress_handler(ProgressHandler handler);

  // Returns the extended result code of the last failure.
  [[nodiscard]] int last_code() const { return last_code_; }
  // Returns dqlite_last_error(). SQLite itself has only a general text for the failures of a VFS.
  std::optional<std::string> last_dqlite_error();

 protected:
  // Returns the status for the failure `last_code()`, for which SQLite has the text `message`.
  virtual Status describe_failure(const std::string& message) { return {Code::kRefused, message}; }

 private:
  using Handle = std::unique_ptr<sqlite3, int (*)(sqlite3*)>;
  using Statement = std::unique_ptr<sqlite3_stmt, int (*)(sqlite3_stmt*)>;

  // The state of SQLite's callbacks, whose address must survive a move of the connection.
  struct Callbacks {
    ProgressHandler progress;
    Status (*check_cancelled)() = nullptr;
    Clock::duration busy_timeout{};
    Deadline busy_deadline{};
  };

  Status failure(int code);

  std::unique_ptr<Callbacks> callbacks_ = std::make_unique<Callbacks>();  // outlives `handle_`
  Handle handle_{nullptr, nullptr};
  std::map<const char*, Statement> statements_;
  bool is_connected_ = false;
  int last_code_ = SQLITE_OK;
};

}  // namespace dqlite::launcher
