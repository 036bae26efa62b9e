#include "extension/programs/common/sqlite_client.h"

#include <dlfcn.h>

#include <algorithm>
#include <atomic>

#include "extension/programs/common/installed_files.h"

namespace dqlite::launcher {
namespace {

constexpr int kPagesPerStep = 1024;
constexpr std::chrono::milliseconds kBusySlice{100};

std::atomic<void*> system_sqlite{nullptr};

// Returns a function of the system's SQLite. The extension has refused a SQLite that lacks any of those that are used here.
#define DQLITE_SQLITE(name)                                                                    \
  [] {                                                                                         \
    static const auto function =                                                               \
        reinterpret_cast<decltype(&sqlite3_##name)>(::dlsym(system_sqlite, "sqlite3_" #name)); \
    return function;                                                                           \
  }()

int bind_value(sqlite3_stmt* statement, int index, const SqlValue& given) {
  if (const auto* number = std::get_if<int64_t>(&given.value))
    return DQLITE_SQLITE(bind_int64)(statement, index, *number);

  // A null pointer would be bound as NULL.
  const ByteView bytes = std::get<ByteView>(given.value);
  const void* data = bytes.empty() ? static_cast<const void*>("") : bytes.data();
  return DQLITE_SQLITE(bind_blob64)(statement, index, data, bytes.size(), SQLITE_STATIC);
}

}  // namespace

int SqlRow::size() const {
  return DQLITE_SQLITE(column_count)(statement_);
}

std::string SqlRow::name(int column) const {
  return DQLITE_SQLITE(column_name)(statement_, column);
}

int SqlRow::type(int column) const {
  return DQLITE_SQLITE(column_type)(statement_, column);
}

int64_t SqlRow::number(int column) const {
  return DQLITE_SQLITE(column_int64)(statement_, column);
}

double SqlRow::real(int column) const {
  return DQLITE_SQLITE(column_double)(statement_, column);
}

ByteView SqlRow::bytes(int column) const {
  const auto* data = static_cast<const uint8_t*>(DQLITE_SQLITE(column_blob)(statement_, column));
  return {data, static_cast<size_t>(DQLITE_SQLITE(column_bytes)(statement_, column))};
}

std::string SqlRow::text(int column) const {
  if (type(column) == SQLITE_BLOB) {
    const ByteView blob = bytes(column);
    return {blob.begin(), blob.end()};
  }

  // The bytes of a text would have the encoding of the database, which may be UTF-16.
  const unsigned char* utf8 = DQLITE_SQLITE(column_text)(statement_, column);
  return {utf8, utf8 + DQLITE_SQLITE(column_bytes)(statement_, column)};
}

Status SqliteClient::connect(const std::string& name, int flags) {
  if (system_sqlite == nullptr) {
    DQLITE_TRY_VALUE(system_sqlite, open_system_sqlite());
  }

  sqlite3* handle = nullptr;
  const int code = DQLITE_SQLITE(open_v2)(name.c_str(), &handle, SQLITE_OPEN_READWRITE | flags, nullptr);
  handle_ = Handle(handle, DQLITE_SQLITE(close_v2));
  is_connected_ = code == SQLITE_OK;
  return is_connected_ ? Status::ok() : failure(code);
}

void SqliteClient::keep_open() {
  handle_.get_deleter() = [](sqlite3*) { return SQLITE_OK; };
}

Status SqliteClient::failure(int code) {
  // A failed step of a backup may leave no error in the connection.
  const bool has_text = DQLITE_SQLITE(errcode)(handle_.get()) != SQLITE_OK;
  last_code_ = has_text ? DQLITE_SQLITE(extended_errcode)(handle_.get()) : code;
  return describe_failure(has_text ? DQLITE_SQLITE(errmsg)(handle_.get()) : DQLITE_SQLITE(errstr)(code));
}

std::optional<std::string> SqliteClient::last_dqlite_error() {
  // A connection that has failed to open runs no statement. Its failure is recorded for the process, so any other one has the text.
  if (!is_connected_) {
    SqliteClient other;
    return other.connect(":memory:").is_ok() ? other.last_dqlite_error() : std::nullopt;
  }

  const auto take = [](void* out, int, char** values, char**) {
    if (values[0] != nullptr) *static_cast<std::optional<std::string>*>(out) = values[0];
    return 0;
  };
  std::optional<std::string> text;
  DQLITE_SQLITE(exec)(handle_.get(), "SELECT dqlite_last_error()", take, &text, nullptr);
  return text;
}

Status SqliteClient::run(const char* sql, Values values, const std::function<void(const SqlRow&)>& take) {
  int code = SQLITE_OK;
  auto known = statements_.find(sql);
  if (known == statements_.end()) {
    sqlite3_stmt* prepared = nullptr;
    code = DQLITE_SQLITE(prepare_v2)(handle_.get(), sql, -1, &prepared, nullptr);
    if (code != SQLITE_OK) return failure(code);
    known = statements_.emplace(sql, Statement(prepared, DQLITE_SQLITE(finalize))).first;
  }

  const Statement running(known->second.get(), DQLITE_SQLITE(reset));
  int index = 0;
  for (const SqlValue& value : values) {
    code = bind_value(running.get(), ++index, value);
    if (code != SQLITE_OK) return failure(code);
  }

  while ((code = DQLITE_SQLITE(step)(running.get())) == SQLITE_ROW) {
    if (take) take(SqlRow(running.get()));
  }
  return code == SQLITE_DONE ? Status::ok() : failure(code);
}

Result<int64_t> SqliteClient::number(const char* sql, Values values) {
  int64_t result = 0;
  DQLITE_TRY(run(sql, values, [&result](const SqlRow& row) { result = row.number(0); }));
  return result;
}

Status SqliteClient::run_first(const char*& sql, const Parameters& parameters, const TakeRow& take) {
  sqlite3_stmt* prepared = nullptr;
  int code = DQLITE_SQLITE(prepare_v2)(handle_.get(), sql, -1, &prepared, &sql);
  const Statement statement(prepared, DQLITE_SQLITE(finalize));
  for (size_t i = 0; i < parameters.size() && code == SQLITE_OK; i++) {
    const int index = static_cast<int>(i) + 1;
    code = DQLITE_SQLITE(bind_text)(prepared, index, parameters[i].c_str(), -1, SQLITE_STATIC);
  }
  if (code != SQLITE_OK) return failure(code);
  if (prepared == nullptr) return Status::ok();  // only blanks or a comment

  while ((code = DQLITE_SQLITE(step)(prepared)) == SQLITE_ROW) DQLITE_TRY(take(SqlRow(prepared)));
  return code == SQLITE_DONE ? Status::ok() : failure(code);
}

Status SqliteClient::run_script(const char* sql) {
  const int code = DQLITE_SQLITE(exec)(handle_.get(), sql, nullptr, nullptr, nullptr);
  return code == SQLITE_OK ? Status::ok() : failure(code);
}

Status SqliteClient::copy_from(SqliteClient& source, const std::function<void(int)>& report,
                               Status (*check_cancelled)()) {
  sqlite3_backup* backup = DQLITE_SQLITE(backup_init)(handle_.get(), "main", source.handle_.get(), "main");
  if (backup == nullptr) return failure(DQLITE_SQLITE(errcode)(handle_.get()));

  int code = SQLITE_OK;
  while (code == SQLITE_OK && check_cancelled().is_ok()) {
    code = DQLITE_SQLITE(backup_step)(backup, kPagesPerStep);
    const int64_t pages = DQLITE_SQLITE(backup_pagecount)(backup);
    const int64_t left = DQLITE_SQLITE(backup_remaining)(backup);
    report(left <= kPagesPerStep ? 100 : static_cast<int>(100 * (pages - left) / pages));
  }

  DQLITE_SQLITE(backup_finish)(backup);  // rolls back, unless the last step has committed
  if (code == SQLITE_DONE) return Status::ok();
  return code == SQLITE_OK ? check_cancelled() : failure(code);
}

bool SqliteClient::has_open_transaction() const {
  return DQLITE_SQLITE(get_autocommit)(handle_.get()) == 0;
}

void SqliteClient::interrupt() {
  DQLITE_SQLITE(interrupt)(handle_.get());
}

// Like SQLite's own handler, this one sleeps in the VFS, which waits for the write lock there.
void SqliteClient::set_busy_timeout(int timeout_ms, Status (*check_cancelled)()) {
  const auto wait = [](void* state, int attempt) {
    Callbacks& callbacks = *static_cast<Callbacks*>(state);
    const Deadline now = Clock::now();
    if (attempt == 0) callbacks.busy_deadline = now + callbacks.busy_timeout;
    if (!callbacks.check_cancelled().is_ok() || now >= callbacks.busy_deadline) return 0;

    sqlite3_vfs* vfs = DQLITE_SQLITE(vfs_find)("dqlite");
    const Clock::duration slice = std::min<Clock::duration>(kBusySlice, callbacks.busy_deadline - now);
    vfs->xSleep(vfs, static_cast<int>(slice / std::chrono::microseconds(1)));
    return 1;
  };

  callbacks_->busy_timeout = std::chrono::milliseconds(timeout_ms);
  callbacks_->check_cancelled = check_cancelled;
  DQLITE_SQLITE(busy_handler)(handle_.get(), wait, callbacks_.get());
}

void SqliteClient::set_progress_handler(ProgressHandler handler) {
  const auto pass_on = [](sqlite3_context* context, int, sqlite3_value** values) {
    const ProgressHandler& progress = static_cast<Callbacks*>(DQLITE_SQLITE(user_data)(context))->progress;
    const int64_t done = DQLITE_SQLITE(value_int64)(values[0]);
    const int64_t total = DQLITE_SQLITE(value_int64)(values[1]);
    if (progress && !progress(done, total)) DQLITE_SQLITE(result_error)(context, "interrupted", -1);
  };

  callbacks_->progress = std::move(handler);
  const auto define = DQLITE_SQLITE(create_function);
  define(handle_.get(), "dqlite_progress", 2, SQLITE_UTF8, callbacks_.get(), pass_on, nullptr, nullptr);
}

}  // namespace dqlite::launcher
