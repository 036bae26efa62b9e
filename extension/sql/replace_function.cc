#include "extension/sql/replace_function.h"

#include <algorithm>
#include <exception>
#include <filesystem>
#include <new>
#include <string>

#include "extension/server/gateway/client_rights.h"
#include "extension/server/gateway/failure.h"
#include "extension/sql/connection_node.h"
#include "extension/sql/progress_function.h"
#include "extension/sql/source_database.h"
#include "vfs/access/page_restore.h"
#include "vfs/access/start_wait.h"
#include "vfs/options/environment.h"
#include "vfs/sqlite/error_codes.h"
#include "vfs/sqlite/sqlite_vfs.h"

namespace dqlite::extension {
namespace {

// One call of the function.
class Replacement {
 public:
  explicit Replacement(sqlite3* handle) : handle_(handle) {}

  // Returns the index of the commit.
  Result<uint64_t> run(sqlite3_value* argument);
  // Returns the SQLite result code for a failure of `run`.
  [[nodiscard]] int code_of(const Status& failure) const;

 private:
  Status check_connection();
  [[nodiscard]] bool is_read_only() const;
  Result<SourceDatabase> open_source(const std::string& typed);
  Status check_not_replicated(const std::string& path);
  Result<vfs::DatabaseAccess> access_database();
  Result<uint64_t> replace_with(const std::string& typed);
  void update_file(const vfs::DatabaseAccess& database) noexcept;
  bool continues(uint32_t done_pages, uint32_t all_pages);

  sqlite3* const handle_;
  ConnectionNode node_;
  int refusal_code_ = SQLITE_OK;  // for a refusal that has no Code of its own
  bool was_cancelled_ = false;
};

Result<uint64_t> Replacement::run(sqlite3_value* argument) {
  if (is_client_connection(handle_)) return Status(Code::kRefused, "not authorized");

  std::string path;
  if (sqlite3_value_type(argument) == SQLITE_TEXT) {
    const auto* text = reinterpret_cast<const char*>(sqlite3_value_text(argument));
    if (text == nullptr) throw std::bad_alloc();
    path.assign(text, static_cast<size_t>(sqlite3_value_bytes(argument)));
  }
  if (path.empty() || path.contains('\0')) {
    return Status(Code::kInvalid,
                  "invalid argument to dqlite_replace(): expected the path of a plain SQLite file, as in "
                  "dqlite_replace('/backup/app.db')");
  }
  DQLITE_TRY(check_connection());

  Result<uint64_t> index = replace_with(path);
  if (index.is_ok() || index.status().code() == Code::kUnknown) return index;
  if (was_cancelled_) return interrupted();
  return index.status().in(formatted("cannot replace {} with {}", node_.connection->name(), path));
}

// The codes are those that a write would get, so that an application retries in the same cases.
int Replacement::code_of(const Status& failure) const {
  if (was_cancelled_) return SQLITE_INTERRUPT;
  if (refusal_code_ != SQLITE_OK) return refusal_code_;
  if (failure.reason() == Reason::kDropped) return codec::kDropped;
  if (failure.code() == Code::kTimeout || failure.code() == Code::kBusy) return SQLITE_BUSY;
  return result_code(failure);
}

Status Replacement::check_connection() {
  DQLITE_TRY_VALUE(node_, node_of_connection(handle_));
  if (node_.connection != vfs::connection_of(handle_, "main")) {
    return {Code::kRefused,
            "cannot call dqlite_replace(): it replaces the main database, which is not replicated; open the "
            "database that is to be replaced with file:...?vfs=dqlite"};
  }

  // The replacement would wait for this connection's write lock, and a rollback would not undo it.
  if (sqlite3_get_autocommit(handle_) == 0 || sqlite3_txn_state(handle_, nullptr) != SQLITE_TXN_NONE) {
    return {
        Code::kRefused,
        "cannot call dqlite_replace() inside a transaction, or while a statement reads or writes a table; "
        "finish that, then run SELECT dqlite_replace(...) by itself"};
  }

  if (!is_read_only()) return Status::ok();

  refusal_code_ = SQLITE_READONLY;
  return {Code::kRefused,
          "cannot call dqlite_replace(): the connection is read-only; open it without mode=ro and without "
          "PRAGMA query_only"};
}

bool Replacement::is_read_only() const {
  bool is_query_only = false;
  const auto take = [](void* out, int, char** values, char**) {
    *static_cast<bool*>(out) = values[0] != nullptr && *values[0] != '0';
    return 0;
  };
  // An authorizer may deny the PRAGMA, but then it also denies the PRAGMA that sets the value.
  (void)sqlite3_exec(handle_, "PRAGMA query_only", take, &is_query_only, nullptr);
  return is_query_only || sqlite3_db_readonly(handle_, "main") == 1;
}

Result<SourceDatabase> Replacement::open_source(const std::string& typed) {
  std::error_code failure;
  const std::string path = std::filesystem::canonical(typed, failure);
  if (failure) {
    const char* remedy = typed.starts_with("file:") ? "; give a path, not a URI" : "";
    return Status(Code::kNotFound, failure.message() + remedy);
  }

  DQLITE_TRY(check_not_replicated(path));
  DQLITE_TRY_VALUE(RestoreFile file, RestoreFile::inspect(path));
  return SourceDatabase::open(std::move(file));
}

// The file of a replicated database lacks the commits since its last checkpoint, and may change at any time.
Status Replacement::check_not_replicated(const std::string& path) {
  const base::Path found = base::locate_database(path);
  if (!base::has_node(found.directory)) return Status::ok();

  if (found.directory != node_.connection->node().directory()) {
    if (was_kept(path)) return Status::ok();
    return {Code::kRefused,
            "it is in the directory of another node; if it is a backup, move it elsewhere first"};
  }

  DQLITE_TRY_VALUE(const SqlRows databases, node_.call(admin::kDatabases(std::nullopt)));
  const auto is_found = [&found](const SqlRow& row) { return text_at(row, 0) == found.name; };
  if (found.name != node_.connection->name() && std::ranges::none_of(databases, is_found))
    return Status::ok();
  return {Code::kRefused,
          "it is the file of a replicated database, and may lack recent commits; make a copy with "
          "dqlite_backup(), and give the path of the copy"};
}

// A connection follows a change of the host only at its next snapshot.
Result<vfs::DatabaseAccess> Replacement::access_database() {
  vfs::Connection& connection = *node_.connection;
  vfs::NodeAccess* node = &connection.node();
  while (node->successor() != nullptr) node = node->successor();
  return node->access_id(connection.name(), connection.database_id(), connection.options().write_timeout_ms);
}

Result<uint64_t> Replacement::replace_with(const std::string& typed) {
  DQLITE_TRY_VALUE(SourceDatabase source, open_source(typed));
  const uint32_t page_count = source.page_count();
  const Cancel is_cancelled = [&] { return !continues(0, page_count); };
  DQLITE_TRY(source.check_pages(is_cancelled));

  refusal_code_ = node_.connection->before_ordered_change();
  if (refusal_code_ != SQLITE_OK) return Status(Code::kRefused, vfs::last_error(handle_));

  DQLITE_TRY_VALUE(const vfs::DatabaseAccess database, access_database());
  const uint32_t page_size = database.state->committed().page_size;
  if (page_size != 0 && page_size != source.page_size())
    return other_page_size(std::to_string(source.page_size()), std::to_string(page_size));

  // These two waits precede every write of a connection, too.
  vfs::Connection& connection = *node_.connection;
  const int timeout_ms = connection.options().write_timeout_ms;
  if (vfs::start_wait != nullptr) vfs::start_wait->before_write(database, is_cancelled);
  if (connection.fence().is_set()) DQLITE_TRY(vfs::await_files(timeout_ms));

  const auto read = [&](uint32_t number, std::span<uint8_t> out) { return source.read_page(number, out); };
  const auto progress = [&](uint32_t done) { return continues(done, page_count); };
  const vfs::Fencing fencing = connection.fencing();
  const vfs::CommitTerms terms{.timeout_ms = timeout_ms, .fences = fencing.fences()};
  const vfs::RestoreSource pages{source.page_size(), page_count, read,
                                 connection.options().max_transaction_mb};
  Result<uint64_t> index = vfs::restore_pages(database, pages, terms, progress);
  if (!index.is_ok()) return fencing.explain(index.status());

  // dqlite_position() must cover the commit, even if this node has not applied it in time.
  if (database.state->committed().mark.index < *index) connection.set_lacks_own_write(true);
  update_file(database);
  return index;
}

// As after the commit and the close of a connection, because a script may use the plain file next.
void Replacement::update_file(const vfs::DatabaseAccess& database) noexcept {
  try {
    const bool is_file_empty = database.state->committed().file_page_count == 0;
    database.node->update_file(node_.connection->name(),
                               is_file_empty ? vfs::FileUpdate::kFirstContent : vfs::FileUpdate::kLastClose,
                               node_.connection->options().write_timeout_ms);
  } catch (const std::exception&) {
    // A committed transaction must not become an error [G47]. The next checkpoint updates the file.
  }
}

// Returns false after an interrupt, too, because the statement that reports the progress then fails.
bool Replacement::continues(uint32_t done_pages, uint32_t all_pages) {
  was_cancelled_ = was_cancelled_ || !report_progress(handle_, done_pages, all_pages);
  return !was_cancelled_;
}

void replace_database(sqlite3_context* context, int, sqlite3_value** values) {
  try {
    vfs::pass_on_log_lines();
    sqlite3* handle = sqlite3_context_db_handle(context);
    Replacement replacement(handle);
    const Result<uint64_t> index = replacement.run(values[0]);
    if (index.is_ok()) return sqlite3_result_int64(context, static_cast<sqlite3_int64>(*index));

    const int code = replacement.code_of(index.status());
    vfs::report_error(handle, code, index.status().message());
    sqlite3_result_error(context, index.status().message().c_str(), -1);
    sqlite3_result_error_code(context, code);
  } catch (const std::bad_alloc&) {
    sqlite3_result_error_nomem(context);
  } catch (const std::exception& error) {
    sqlite3_result_error(context, error.what(), -1);
  }
}

}  // namespace

int register_replace_function(sqlite3* handle) {
  return sqlite3_create_function_v2(handle, "dqlite_replace", 1, SQLITE_UTF8 | SQLITE_DIRECTONLY, nullptr,
                                    replace_database, nullptr, nullptr, nullptr);
}

}  // namespace dqlite::extension
