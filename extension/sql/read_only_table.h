// The base of all tables of this extension. They are read-only and eponymous-only: they need no CREATE and
// are part of no schema. SQLite calls them on application threads.
//
// A table consists of two classes. `Table` derives from ReadOnlyTable, is constructed from a connection and
// the pointer that was registered, and has
//   int declare();                                tells SQLite the columns
//   int best_index(sqlite3_index_info* info);
// `Cursor` derives from sqlite3_vtab_cursor and has
//   int filter(int count, sqlite3_value** values);    goes to the first row
//   int next();
//   bool is_at_end() const;
//   int column(sqlite3_context* context, int number) const;
//   sqlite3_int64 row_id() const;
// Each `int` is an SQLite result code. Exceptions become SQLITE_NOMEM, but is_at_end() and row_id()
// must not throw any.
#pragma once

#include <memory>
#include <string>

#include "vfs/os/sqlite_api.h"
#include "vfs/sqlite/error_codes.h"

namespace dqlite::extension {

struct ReadOnlyTable : sqlite3_vtab {
  explicit ReadOnlyTable(sqlite3* connection) : sqlite3_vtab{}, handle(connection) {}

  // Makes `message` the text of the SQL error and of dqlite_last_error(). Returns `code`.
  int fail(int code, const std::string& message) {
    // The code concerns a remote connection. SQLite would run the whole statement again, perhaps without end.
    if (code == SQLITE_SCHEMA) code = SQLITE_ERROR;

    vfs::report_error(handle, code, message);
    sqlite3_free(zErrMsg);
    zErrMsg = sqlite3_mprintf("%s", message.c_str());
    return code;
  }

  // A `declare` for a table that views and triggers must not use.
  int declare_direct_only(const char* declaration) const {
    if (int rc = sqlite3_declare_vtab(handle, declaration); rc != SQLITE_OK) return rc;
    return sqlite3_vtab_config(handle, SQLITE_VTAB_DIRECTONLY);
  }

  // A `best_index` for a table with one optional argument, which arrives as a condition on the hidden `column`.
  static int plan_with_argument(sqlite3_index_info* info, int column) {
    info->estimatedCost = 1e12;  // high, so that SQLite reads this table only once in a join
    for (int i = 0; i < info->nConstraint; i++) {
      const auto& constraint = info->aConstraint[i];
      if (constraint.iColumn != column || constraint.op != SQLITE_INDEX_CONSTRAINT_EQ) continue;
      if (constraint.usable == 0) return SQLITE_CONSTRAINT;
      info->aConstraintUsage[i] = {.argvIndex = 1, .omit = 1};
      break;
    }
    return SQLITE_OK;
  }

  sqlite3* handle;
};

template <typename Table, typename Cursor>
class ReadOnlyModule {
 public:
  static int register_as(sqlite3* handle, const char* name, void* definition = nullptr) {
    static const sqlite3_module module = make();
    return sqlite3_create_module_v2(handle, name, &module, definition, nullptr);
  }

 private:
  static sqlite3_module make() {
    sqlite3_module module{};
    module.xConnect = connect;  // no xCreate: eponymous-only
    module.xBestIndex = [](sqlite3_vtab* table, sqlite3_index_info* info) {
      return guard([&] { return static_cast<Table*>(table)->best_index(info); });
    };
    module.xDisconnect = [](sqlite3_vtab* table) {
      delete static_cast<Table*>(table);
      return SQLITE_OK;
    };
    module.xOpen = open;
    module.xClose = [](sqlite3_vtab_cursor* cursor) {
      delete static_cast<Cursor*>(cursor);
      return SQLITE_OK;
    };
    module.xFilter = [](sqlite3_vtab_cursor* cursor, int, const char*, int count, sqlite3_value** values) {
      return guard([&] { return static_cast<Cursor*>(cursor)->filter(count, values); });
    };
    module.xNext = [](sqlite3_vtab_cursor* cursor) {
      return guard([&] { return static_cast<Cursor*>(cursor)->next(); });
    };
    module.xEof = [](sqlite3_vtab_cursor* cursor) {
      return static_cast<const Cursor*>(cursor)->is_at_end() ? 1 : 0;
    };
    module.xColumn = [](sqlite3_vtab_cursor* cursor, sqlite3_context* context, int number) {
      return guard([&] { return static_cast<const Cursor*>(cursor)->column(context, number); });
    };
    module.xRowid = [](sqlite3_vtab_cursor* cursor, sqlite3_int64* id) {
      *id = static_cast<const Cursor*>(cursor)->row_id();
      return SQLITE_OK;
    };
    return module;
  }

  template <typename Function>
  static int guard(Function&& function) noexcept {
    try {
      return function();
    } catch (...) {
      return SQLITE_NOMEM;
    }
  }

  static int connect(sqlite3* handle, void* definition, int, const char* const*, sqlite3_vtab** out, char**) {
    return guard([&] {
      auto table = std::make_unique<Table>(handle, definition);
      if (int rc = table->declare(); rc != SQLITE_OK) return rc;
      *out = table.release();
      return SQLITE_OK;
    });
  }

  static int open(sqlite3_vtab*, sqlite3_vtab_cursor** out) {
    return guard([&] {
      *out = new Cursor;
      return SQLITE_OK;
    });
  }
};

}  // namespace dqlite::extension
