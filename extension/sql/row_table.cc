#include "extension/sql/row_table.h"

#include <utility>

#include "extension/sql/connection_node.h"
#include "extension/sql/read_only_table.h"
#include "vfs/sqlite/error_codes.h"

namespace dqlite::extension {
namespace {

struct Table : ReadOnlyTable {
  Table(sqlite3* connection, void* registered)
      : ReadOnlyTable(connection), definition(*static_cast<const RowTable*>(registered)) {}

  int declare() const {
    if (int rc = sqlite3_declare_vtab(handle, definition.declaration); rc != SQLITE_OK) return rc;
    if (definition.is_costly) sqlite3_vtab_config(handle, SQLITE_VTAB_DIRECTONLY);
    return SQLITE_OK;
  }

  // There are few rows and no index, so every query reads all of them.
  int best_index(sqlite3_index_info* info) const {
    info->estimatedCost = definition.is_costly ? 1e12 : 100;
    info->estimatedRows = 30;
    return SQLITE_OK;
  }

  const RowTable& definition;
};

struct Cursor : sqlite3_vtab_cursor {
  int filter(int, sqlite3_value**) {
    auto& table = *static_cast<Table*>(pVtab);
    vfs::pass_on_log_lines();
    const Result<ConnectionNode> node = node_of_connection(table.handle);
    Result<SqlRows> computed = node ? table.definition.rows(table.handle, *node) : node.status();
    if (!computed) {
      const Status& status = computed.status();
      return table.fail(status.code() == Code::kBusy ? SQLITE_INTERRUPT : result_code(status),
                        status.message());
    }
    rows = std::move(*computed);
    position = 0;
    return SQLITE_OK;
  }

  int next() {
    position++;
    return SQLITE_OK;
  }

  [[nodiscard]] bool is_at_end() const { return position >= rows.size(); }

  int column(sqlite3_context* context, int number) const {
    return_column(context, rows[position], static_cast<size_t>(number));
    return SQLITE_OK;
  }

  [[nodiscard]] sqlite3_int64 row_id() const { return static_cast<sqlite3_int64>(position) + 1; }

  SqlRows rows;
  size_t position = 0;
};

}  // namespace

void return_column(sqlite3_context* context, const SqlRow& row, size_t column) {
  if (const auto* integer = value_at<int64_t>(row, column)) {
    sqlite3_result_int64(context, *integer);
  } else if (const auto* real = value_at<double>(row, column)) {
    sqlite3_result_double(context, *real);
  } else if (const auto* text = value_at<std::string>(row, column)) {
    sqlite3_result_text(context, text->data(), static_cast<int>(text->size()), SQLITE_TRANSIENT);
  }
}

int register_table(sqlite3* handle, const RowTable& table) {
  static const sqlite3_module module = ReadOnlyModule<Table, Cursor>::make();
  return sqlite3_create_module_v2(handle, table.name, &module, const_cast<RowTable*>(&table), nullptr);
}

}  // namespace dqlite::extension
