#include "extension/programs/ctl/contact/sql_connection.h"

#include <algorithm>
#include <cmath>

#include "codec/base/text/json.h"
#include "extension/programs/ctl/terminal/terminal.h"
#include "extension/sql/script_foreign_keys.h"

namespace dqlite::ctl {
namespace {

constexpr std::string_view kHexDigits = "0123456789ABCDEF";

Cell cell_of(const launcher::SqlRow& row, int column) {
  const int type = row.type(column);
  if (type == SQLITE_NULL) return {};
  if (type == SQLITE_FLOAT && std::isfinite(row.real(column)))
    return {Cell::Type::kNumber, base::json_real(row.real(column))};

  // The leader sends a text that contains NUL as a blob.
  const std::string value = row.text(column);
  if (type != SQLITE_BLOB && !value.contains('\0'))
    return {type == SQLITE_TEXT ? Cell::Type::kText : Cell::Type::kNumber, value};

  Cell cell{Cell::Type::kText};
  for (const unsigned char byte : value) cell.text += {kHexDigits[byte >> 4], kHexDigits[byte & 15]};
  return cell;
}

std::vector<Cell> cells_of(const launcher::SqlRow& row) {
  std::vector<Cell> cells(static_cast<size_t>(row.size()));
  for (size_t i = 0; i < cells.size(); i++) cells[i] = cell_of(row, static_cast<int>(i));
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
  DQLITE_TRY_VALUE(const std::string extension, launcher::find_library("dqlite.so"));
  return launcher::load_system_sqlite(extension);
}

Result<SqlConnection> SqlConnection::open(const std::string& uri, bool may_create) {
  SqlConnection connection;
  DQLITE_TRY(connection.connect(uri, SQLITE_OPEN_URI | (may_create ? SQLITE_OPEN_CREATE : 0)));
  return connection;
}

// The VFS keeps its last text, so that may belong to an earlier failure if SQLite itself has refused, as with PRAGMA query_only.
std::optional<std::string> SqlConnection::vfs_text() {
  std::optional<std::string> text = last_dqlite_error();
  const int code = last_code();
  const bool may_come_from_sqlite =
      code == SQLITE_READONLY || code == SQLITE_CANTOPEN || code == SQLITE_FULL || code == SQLITE_NOMEM;
  if (may_come_from_sqlite && text == last_vfs_text_ && code != last_vfs_code_) return std::nullopt;

  last_vfs_text_ = text;
  last_vfs_code_ = code;
  return text;
}

Status SqlConnection::describe_failure(const std::string& message) {
  const Code code = (last_code() & 0xff) == SQLITE_BUSY ? Code::kTimeout : Code::kRefused;
  return {code, may_come_from_vfs(last_code()) ? vfs_text().value_or(message) : message};
}

Result<Table> SqlConnection::query_first(const char*& sql, const Parameters& parameters,
                                         const TakeRows& take_part) {
  RowCollector rows(take_part);
  const auto add_row = [&rows](const launcher::SqlRow& row) -> Status {
    const int count = row.size();
    for (int column = 0; column < count; column++) {
      const auto name = [&] { return row.name(column); };
      DQLITE_TRY(rows.add(static_cast<size_t>(column), name, cell_of(row, column)));
    }
    return Status::ok();
  };
  DQLITE_TRY(run_first(sql, parameters, add_row));
  return rows.finish();
}

Status SqlConnection::for_each_row(const std::string& sql, const Parameters& parameters,
                                   const std::function<Status(std::vector<Cell>)>& take) {
  const char* text = sql.c_str();
  return run_first(text, parameters, [&take](const launcher::SqlRow& row) { return take(cells_of(row)); });
}

Result<Table> SqlConnection::query(const std::string& sql, const Parameters& parameters,
                                   const TakeRows& take_part) {
  const char* text = sql.c_str();
  return query_first(text, parameters, take_part);
}

Result<Table> SqlConnection::query_with_progress(const std::string& sql, const Parameters& parameters,
                                                 std::atomic<int>& percent) {
  set_progress_handler([&percent](int64_t done, int64_t total) {
    percent = static_cast<int>(100 * done / std::max<int64_t>(total, 1));
    return stop_signal() == 0;
  });
  Result<Table> result = query(sql, parameters);
  set_progress_handler({});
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

    const Result<Table> table = ready.is_ok() ? query_first(rest, {}, take_part) : ready;
    if (!table.is_ok())
      return {table.status().code(), table.status().message() + base::statement_location(sql, offset)};
    DQLITE_TRY(take_last(*table));
  }
  return Status::ok();
}

}  // namespace dqlite::ctl
