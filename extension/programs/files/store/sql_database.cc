#include "extension/programs/files/store/sql_database.h"

#include <dlfcn.h>

#include "codec/result_codes.h"
#include "extension/programs/common/installed_files.h"
#include "extension/programs/files/tree/directory.h"

namespace dqlite::launcher::files {
namespace {

void* system_sqlite = nullptr;

#define DQLITE_SQLITE(name) DQLITE_SQLITE_IN(system_sqlite, name)

Code code_of_sqlite(int code) {
  if (code == codec::kDropped) return Code::kPoisoned;
  switch (code & 0xff) {
    case SQLITE_FULL:
      return Code::kFull;
    case SQLITE_CORRUPT:
    case SQLITE_NOTADB:
      return Code::kCorrupt;
    case SQLITE_BUSY:
    case SQLITE_SCHEMA:
    case SQLITE_IOERR:
      return Code::kBusy;
    default:
      return Code::kIo;
  }
}

int bind_value(sqlite3_stmt* statement, int index, const SqlValue& given) {
  if (const auto* number = std::get_if<int64_t>(&given.value))
    return DQLITE_SQLITE(bind_int64)(statement, index, *number);

  // A null pointer would be bound as NULL.
  const ByteView bytes = std::get<ByteView>(given.value);
  const void* data = bytes.empty() ? static_cast<const void*>("") : bytes.data();
  return DQLITE_SQLITE(bind_blob64)(statement, index, data, bytes.size(), SQLITE_STATIC);
}

}  // namespace

int64_t SqlRow::number(int column) const {
  return DQLITE_SQLITE(column_int64)(statement_, column);
}

ByteView SqlRow::bytes(int column) const {
  const auto* data = static_cast<const uint8_t*>(DQLITE_SQLITE(column_blob)(statement_, column));
  return {data, static_cast<size_t>(DQLITE_SQLITE(column_bytes)(statement_, column))};
}

std::string SqlRow::text(int column) const {
  const ByteView value = bytes(column);
  return {value.begin(), value.end()};
}

Result<SqlDatabase> SqlDatabase::open(const std::string& path, std::string_view parameters, Links links) {
  if (system_sqlite == nullptr) {
    DQLITE_TRY_VALUE(system_sqlite, open_system_sqlite());
  }

  sqlite3* handle = nullptr;
  const std::string uri = file_uri(path) + "?" + std::string(parameters);
  const int flags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_URI |
                    (links == Links::kRefuse ? SQLITE_OPEN_NOFOLLOW : 0);
  const int code = DQLITE_SQLITE(open_v2)(uri.c_str(), &handle, flags, nullptr);
  SqlDatabase database(Handle(handle, DQLITE_SQLITE(close_v2)), path, parameters.starts_with("vfs=dqlite"));
  if (code != SQLITE_OK) return database.failure();
  return database;
}

Status SqlDatabase::failure() {
  const int code = DQLITE_SQLITE(extended_errcode)(handle_.get());
  std::string message = DQLITE_SQLITE(errmsg)(handle_.get());

  // SQLite has only a general text for the failures of a VFS. A connection that has failed to open runs no statement.
  const auto take = [](void* out, int, char** values, char**) {
    if (values[0] != nullptr) *static_cast<std::string*>(out) = values[0];
    return 0;
  };
  sqlite3* other = nullptr;
  if (code == SQLITE_CANTOPEN) DQLITE_SQLITE(open)(":memory:", &other);
  if (is_replicated_ && (code & 0xff) != SQLITE_ERROR) DQLITE_SQLITE(exec)
  (other != nullptr ? other : handle_.get(), "SELECT dqlite_last_error()", take, &message, nullptr);
  DQLITE_SQLITE(close_v2)(other);

  return {code_of_sqlite(code), "cannot use " + path_ + ": " + message};
}

Status SqlDatabase::run(const char* sql, Values values, const std::function<void(const SqlRow&)>& take) {
  auto known = statements_.find(sql);
  if (known == statements_.end()) {
    sqlite3_stmt* prepared = nullptr;
    if (DQLITE_SQLITE(prepare_v2)(handle_.get(), sql, -1, &prepared, nullptr) != SQLITE_OK) return failure();
    known = statements_.emplace(sql, Statement(prepared, DQLITE_SQLITE(finalize))).first;
  }

  const Statement running(known->second.get(), DQLITE_SQLITE(reset));
  int index = 0;
  for (const SqlValue& value : values) {
    if (bind_value(running.get(), ++index, value) != SQLITE_OK) return failure();
  }

  int code = SQLITE_OK;
  while ((code = DQLITE_SQLITE(step)(running.get())) == SQLITE_ROW) {
    if (take) take(SqlRow(running.get()));
  }
  return code == SQLITE_DONE ? Status::ok() : failure();
}

Status SqlDatabase::run_script(const char* sql) {
  return DQLITE_SQLITE(exec)(handle_.get(), sql, nullptr, nullptr, nullptr) == SQLITE_OK ? Status::ok()
                                                                                         : failure();
}

Result<int64_t> SqlDatabase::number(const char* sql, Values values) {
  int64_t result = 0;
  DQLITE_TRY(run(sql, values, [&result](const SqlRow& row) { result = row.number(0); }));
  return result;
}

Status SqlDatabase::transact(const char* begin, const std::function<Status()>& work) {
  DQLITE_TRY(run(begin));
  Status outcome = work();
  begin_step();
  if (outcome.is_ok()) outcome = run("COMMIT");
  if (DQLITE_SQLITE(get_autocommit)(handle_.get()) == 0) (void)run("ROLLBACK");

  begin_step();
  return outcome;
}

#undef DQLITE_SQLITE

}  // namespace dqlite::launcher::files
