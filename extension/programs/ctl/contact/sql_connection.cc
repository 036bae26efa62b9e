#include "extension/programs/ctl/contact/sql_connection.h"

#include <dlfcn.h>
#include <sqlite3.h>

#include <algorithm>
#include <cctype>
#include <cmath>

#include "extension/node/json_text.h"
#include "extension/programs/common/installed_files.h"
#include "extension/programs/ctl/terminal/terminal.h"
#include "extension/sql/script_foreign_keys.h"

namespace dqlite::ctl {
namespace {

constexpr std::string_view kHexDigits = "0123456789ABCDEF";
constexpr int kPagesPerStep = 1024;

void* sqlite_library = nullptr;

#define DQLITE_SQLITE(name) DQLITE_SQLITE_IN(sqlite_library, name)

void append_hex(std::string& text, unsigned char byte) {
  text += {kHexDigits[byte >> 4], kHexDigits[byte & 15]};
}

Cell cell_of(sqlite3_stmt* statement, int column) {
  const int type = DQLITE_SQLITE(column_type)(statement, column);
  if (type == SQLITE_NULL) return {};
  if (type == SQLITE_FLOAT) {
    const double real = DQLITE_SQLITE(column_double)(statement, column);
    if (std::isfinite(real)) return {Cell::Type::kNumber, extension::real_text(real)};
  }
  const auto* bytes = type == SQLITE_BLOB
                          ? static_cast<const unsigned char*>(DQLITE_SQLITE(column_blob)(statement, column))
                          : DQLITE_SQLITE(column_text)(statement, column);
  const std::string value(bytes, bytes + DQLITE_SQLITE(column_bytes)(statement, column));
  // The leader sends a text that contains NUL as a blob.
  if (type != SQLITE_BLOB && value.find('\0') == std::string::npos)
    return {type == SQLITE_TEXT ? Cell::Type::kText : Cell::Type::kNumber, value};
  Cell cell{Cell::Type::kText};
  for (const char byte : value) append_hex(cell.text, static_cast<unsigned char>(byte));
  return cell;
}

std::vector<Cell> cells_of(sqlite3_stmt* statement) {
  std::vector<Cell> cells(static_cast<size_t>(DQLITE_SQLITE(column_count)(statement)));
  for (size_t i = 0; i < cells.size(); i++) cells[i] = cell_of(statement, static_cast<int>(i));
  return cells;
}

// True for the codes with which the VFS fails. SQLite has only a general text for them.
bool may_come_from_vfs(int code) {
  const int primary = code & 0xff;
  return primary == SQLITE_CANTOPEN || primary == SQLITE_IOERR || primary == SQLITE_BUSY ||
         primary == SQLITE_FULL || primary == SQLITE_READONLY || primary == SQLITE_NOMEM;
}

}  // namespace

Status load_sqlite() {
  const Result<std::string> extension = launcher::find_library("dqlite.so");
  const Result<void*> library = extension ? launcher::load_system_sqlite(*extension) : extension.status();
  if (library) sqlite_library = *library;
  return library.status();
}

// A SQLite that was built with SQLITE_OMIT_COMPLETE cannot tell where a trigger ends.
bool is_complete_sql(const std::string& sql) {
  const auto complete = DQLITE_SQLITE(complete);
  if (complete != nullptr) return complete(sql.c_str()) != 0;

  const size_t last = sql.find_last_not_of(" \t\r\n");
  return last != std::string::npos && sql[last] == ';';
}

Result<SqlConnection> SqlConnection::open(const std::string& uri, bool may_create) {
  sqlite3* handle = nullptr;
  const int code = DQLITE_SQLITE(open_v2)(
      uri.c_str(), &handle, SQLITE_OPEN_READWRITE | SQLITE_OPEN_URI | (may_create ? SQLITE_OPEN_CREATE : 0),
      nullptr);
  SqlConnection connection(Handle(handle, DQLITE_SQLITE(close_v2)));
  if (code == SQLITE_OK) return connection;
  // A connection that failed to open runs no statement, so another one asks for the reason.
  Result<SqlConnection> other = uri == ":memory:" ? Status(Code::kFull, "out of memory") : open(":memory:");
  return other ? other->failure(code) : other.status();
}

// The VFS keeps its last text, so that may belong to an earlier failure if SQLite itself has refused, as with PRAGMA query_only.
std::optional<std::string> SqlConnection::vfs_text() {
  const auto take = [](void* out, int, char** values, char**) {
    if (values[0] != nullptr) *static_cast<std::optional<std::string>*>(out) = values[0];
    return 0;
  };
  std::optional<std::string> text;
  DQLITE_SQLITE(exec)(handle_.get(), "SELECT dqlite_last_error()", take, &text, nullptr);

  const bool may_come_from_sqlite = last_code_ == SQLITE_READONLY || last_code_ == SQLITE_CANTOPEN ||
                                    last_code_ == SQLITE_FULL || last_code_ == SQLITE_NOMEM;
  if (may_come_from_sqlite && text == last_vfs_text_ && last_code_ != last_vfs_code_) return std::nullopt;

  last_vfs_text_ = text;
  last_vfs_code_ = last_code_;
  return text;
}

Status SqlConnection::failure(int code) {
  const bool has_text = DQLITE_SQLITE(errcode)(handle_.get()) != SQLITE_OK;
  last_code_ = has_text ? DQLITE_SQLITE(extended_errcode)(handle_.get()) : code;
  std::string message = has_text ? DQLITE_SQLITE(errmsg)(handle_.get()) : DQLITE_SQLITE(errstr)(code);
  if (may_come_from_vfs(code)) message = vfs_text().value_or(message);
  return {code == SQLITE_BUSY ? Code::kTimeout : Code::kRefused, message};
}

Status SqlConnection::step_through(const char*& sql, const Parameters& parameters,
                                   const std::function<Status(sqlite3_stmt*)>& take) {
  sqlite3_stmt* prepared = nullptr;
  int code = DQLITE_SQLITE(prepare_v2)(handle_.get(), sql, -1, &prepared, &sql);
  const std::unique_ptr<sqlite3_stmt, int (*)(sqlite3_stmt*)> statement(prepared, DQLITE_SQLITE(finalize));
  for (size_t i = 0; i < parameters.size() && code == SQLITE_OK; i++) {
    code =
        DQLITE_SQLITE(bind_text)(prepared, static_cast<int>(i) + 1, parameters[i].c_str(), -1, SQLITE_STATIC);
  }
  if (code != SQLITE_OK) return failure(code);
  if (prepared == nullptr) return Status::ok();
  while ((code = DQLITE_SQLITE(step)(prepared)) == SQLITE_ROW) DQLITE_TRY(take(prepared));
  return code == SQLITE_DONE ? Status::ok() : failure(code);
}

Result<Table> SqlConnection::run_first(const char*& sql, const Parameters& parameters,
                                       const TakeRows& take_part) {
  RowCollector rows(take_part);
  const auto add_row = [&rows](sqlite3_stmt* statement) -> Status {
    const int count = DQLITE_SQLITE(column_count)(statement);
    for (int column = 0; column < count; column++) {
      const auto name = [=]() -> std::string { return DQLITE_SQLITE(column_name)(statement, column); };
      DQLITE_TRY(rows.add(static_cast<size_t>(column), name, cell_of(statement, column)));
    }
    return Status::ok();
  };
  DQLITE_TRY(step_through(sql, parameters, add_row));
  return rows.finish();
}

Status SqlConnection::for_each_row(const std::string& sql, const Parameters& parameters,
                                   const std::function<Status(std::vector<Cell>)>& take) {
  const char* text = sql.c_str();
  return step_through(text, parameters,
                      [&take](sqlite3_stmt* statement) { return take(cells_of(statement)); });
}

Result<Table> SqlConnection::query(const std::string& sql, const Parameters& parameters,
                                   const TakeRows& take_part) {
  const char* text = sql.c_str();
  return run_first(text, parameters, take_part);
}

Result<Table> SqlConnection::query_with_progress(const std::string& sql, const Parameters& parameters,
                                                 std::atomic<int>& percent) {
  const auto note = [](sqlite3_context* context, int, sqlite3_value** values) {
    if (stop_signal() != 0) return DQLITE_SQLITE(result_error)(context, "interrupted", -1);
    const int64_t total = std::max<int64_t>(DQLITE_SQLITE(value_int64)(values[1]), 1);
    *static_cast<std::atomic<int>*>(DQLITE_SQLITE(user_data)(context)) =
        static_cast<int>(100 * DQLITE_SQLITE(value_int64)(values[0]) / total);
  };
  const auto define = DQLITE_SQLITE(create_function);
  define(handle_.get(), "dqlite_progress", 2, SQLITE_UTF8, &percent, note, nullptr, nullptr);
  Result<Table> result = query(sql, parameters);
  define(handle_.get(), "dqlite_progress", 2, SQLITE_UTF8, nullptr, nullptr, nullptr, nullptr);
  return result;
}

Status SqlConnection::run_script(const std::string& sql, const TakeRows& take_part,
                                 const TakeRows& take_last) {
  extension::ScriptForeignKeys foreign_keys([this](const std::string& statement) -> Result<bool> {
    DQLITE_TRY_VALUE(const Table result, query(statement));
    return !result.rows.empty() && result.rows[0][0].text == "1";
  });

  for (const char* rest = sql.c_str(); *rest != '\0';) {
    const auto offset = static_cast<size_t>(rest - sql.c_str());
    Status ready = foreign_keys.before_statement(std::string_view(sql).substr(offset));
    // SQLite forgets an interrupt between two statements.
    if (ready.is_ok()) ready = check_not_stopped();

    const Result<Table> table = ready.is_ok() ? run_first(rest, {}, take_part) : ready;
    if (!table.is_ok())
      return {table.status().code(), table.status().message() + base::statement_location(sql, offset)};
    DQLITE_TRY(take_last(*table));
  }
  return Status::ok();
}

bool SqlConnection::has_open_transaction() const {
  return DQLITE_SQLITE(get_autocommit)(handle_.get()) == 0;
}

void SqlConnection::interrupt() {
  DQLITE_SQLITE(interrupt)(handle_.get());
}

// Like SQLite's own handler, this one sleeps in the VFS, which waits for the write lock there.
void SqlConnection::set_interruptible_busy_timeout(int timeout_ms) {
  const auto wait = [](void* state, int attempt) {
    constexpr std::chrono::milliseconds kSlice{100};
    BusyWait& busy = *static_cast<BusyWait*>(state);
    const Deadline now = Clock::now();
    if (attempt == 0) busy.deadline = now + busy.timeout;
    if (stop_signal() != 0 || now >= busy.deadline) return 0;

    sqlite3_vfs* vfs = DQLITE_SQLITE(vfs_find)("dqlite");
    const Clock::duration slice = std::min<Clock::duration>(kSlice, busy.deadline - now);
    vfs->xSleep(vfs, static_cast<int>(slice / std::chrono::microseconds(1)));
    return 1;
  };
  busy_wait_ = std::make_unique<BusyWait>(BusyWait{std::chrono::milliseconds(timeout_ms)});
  DQLITE_SQLITE(busy_handler)(handle_.get(), wait, busy_wait_.get());
}

void SqlConnection::set_cancel(std::function<bool()>* is_cancelled) {
  const auto ask = [](sqlite3_context* context, int, sqlite3_value**) {
    const auto* cancels = static_cast<std::function<bool()>*>(DQLITE_SQLITE(user_data)(context));
    if (cancels != nullptr && (*cancels)()) DQLITE_SQLITE(result_error)(context, "interrupted", -1);
  };
  const auto define = DQLITE_SQLITE(create_function);
  define(handle_.get(), "dqlite_progress", 2, SQLITE_UTF8, is_cancelled, ask, nullptr, nullptr);
}

Status SqlConnection::copy_from(SqlConnection& source, const std::function<void(int)>& report) {
  sqlite3_backup* backup = DQLITE_SQLITE(backup_init)(handle_.get(), "main", source.handle_.get(), "main");
  if (backup == nullptr) return failure(DQLITE_SQLITE(errcode)(handle_.get()));
  int code = SQLITE_OK;
  while (code == SQLITE_OK && stop_signal() == 0) {
    code = DQLITE_SQLITE(backup_step)(backup, kPagesPerStep);
    const int64_t pages = DQLITE_SQLITE(backup_pagecount)(backup);
    const int64_t left = DQLITE_SQLITE(backup_remaining)(backup);
    report(left <= kPagesPerStep ? 100 : static_cast<int>(100 * (pages - left) / pages));
  }
  DQLITE_SQLITE(backup_finish)(backup);  // rolls back, unless the last step has committed
  if (code == SQLITE_DONE) return Status::ok();
  return code == SQLITE_OK ? check_not_stopped() : failure(code);
}

#undef DQLITE_SQLITE

}  // namespace dqlite::ctl
