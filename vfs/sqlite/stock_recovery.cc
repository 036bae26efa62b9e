#include "vfs/sqlite/stock_recovery.h"

#include <algorithm>
#include <set>
#include <sstream>

#include "codec/base/fork.h"
#include "codec/base/text/sql_words.h"
#include "codec/base/threads/mutex.h"
#include "vfs/file/rollback_journal.h"
#include "vfs/file/stray_wal.h"
#include "vfs/os/files.h"
#include "vfs/os/sqlite_api.h"
#include "vfs/sqlite/default_vfs.h"

namespace dqlite::vfs {
namespace {

constexpr uint64_t kEmptyWalBytes = 32;
constexpr int kStepsBetweenCancelChecks = 10'000;
constexpr int kBusyTimeoutMs = 500;  // how long to wait for programs that have the file open

thread_local bool opens_stock_database = false;
// Not a field of DamageSearch, because the connection and its substitutes outlive that object.
thread_local bool has_used_substitute = false;

// Begins the result of an integrity check that is about pages, and not about the values of a row. Pages are checked first.
constexpr const char* kPageFinding = "*** in database ";

std::string finding_in_one_line(std::string finding) {
  if (finding.starts_with(kPageFinding)) finding.erase(0, finding.find('\n') + 1);
  std::ranges::replace(finding, '\n', ' ');
  return finding;
}

bool is_caused_by_unparsed_object(const std::string& finding) {
  return finding.ends_with("never used") || finding.starts_with("max rootpage");
}

// Runs `sql`, and sets `value` to the first value of its last row. Returns a primary result code of SQLite.
int ask_value(sqlite3* handle, const char* sql, std::string& value) {
  const auto take = [](void* out, int count, char** values, char**) {
    if (count > 0 && values[0] != nullptr) *static_cast<std::string*>(out) = values[0];
    return 0;
  };
  return sqlite3_exec(handle, sql, take, &value, nullptr) & 0xff;
}

// Like `ask_value`, but stops at the first row.
int ask_first_value(sqlite3* handle, const char* sql, std::string& value) {
  const auto take = [](void* out, int, char** values, char**) {
    *static_cast<std::string*>(out) = values[0] != nullptr ? values[0] : "";
    return 1;
  };
  const int code = sqlite3_exec(handle, sql, take, &value, nullptr) & 0xff;
  return code == SQLITE_ABORT ? SQLITE_OK : code;
}

// Checks a database without the application's collations, functions, modules and tokenizers, which may also replace
// built-in ones. The connection keeps the substitutes, so it must not search or write rows afterwards.
class DamageSearch {
 public:
  explicit DamageSearch(sqlite3* handle) : handle_(handle) {
    sqlite3_collation_needed(handle_, nullptr, substitute_collation);
  }

  // Sets `damage` to the first damage to the structure of the pages, if there is any. With `compares_rows` it also
  // checks the rows and compares them with their indexes, unless that would need code of the application.
  // Returns a result code of SQLite.
  int run(bool compares_rows, std::string& damage) {
    has_used_substitute = false;
    int code = substitute_application();
    if (code == SQLITE_CORRUPT) return run_on_parsed_objects(damage);
    if (code != SQLITE_OK) return code;

    std::string found;
    if (compares_rows) code = ask_value(handle_, "PRAGMA integrity_check(1)", found);

    // The quick check evaluates no expression of an index.
    const bool is_quick = !compares_rows || code == SQLITE_ERROR;
    if (is_quick) code = ask_value(handle_, "PRAGMA quick_check(1)", found);

    const bool trusts_rows = compares_rows && code == SQLITE_OK && !has_used_substitute;
    if (found.starts_with(kPageFinding) || (trusts_rows && found != "ok"))
      damage = finding_in_one_line(found);

    // An expression has failed, which is no damage.
    return code == SQLITE_ERROR ? SQLITE_OK : code;
  }

 private:
  // The application's SQLite may be newer than this one, which then calls its schema malformed. This checks the pages
  // of the schema itself, and of the tables and indexes that this SQLite can parse.
  int run_on_parsed_objects(std::string& damage) {
    // This reads only the header. It comes first, because writable_schema also makes SQLite accept a truncated file.
    std::string found;
    int code = ask_value(handle_, "PRAGMA schema_version", found);
    if (code == SQLITE_OK) code = ask_value(handle_, "PRAGMA writable_schema = ON", found);

    // Every version of SQLite stores the type of an object at the beginning of its definition.
    constexpr const char* kFindGarbled =
        "SELECT 'malformed definition of ' || name FROM sqlite_master WHERE sql NOT LIKE 'CREATE %' || type || ' %'";
    if (code == SQLITE_OK) code = ask_value(handle_, kFindGarbled, damage);
    if (code != SQLITE_OK || !damage.empty()) return code;

    // One of the two findings may concern the largest root page. The first row has the findings about pages.
    // The function pragma_quick_check() would not do, because SQLite 3.46 takes its number for the name of a table.
    code = substitute_application();
    if (code == SQLITE_OK) code = ask_first_value(handle_, "PRAGMA quick_check(2)", found);
    if (code != SQLITE_OK || !found.starts_with(kPageFinding)) return code == SQLITE_ERROR ? SQLITE_OK : code;

    std::istringstream findings(found.substr(found.find('\n') + 1));
    for (std::string finding; damage.empty() && std::getline(findings, finding);) {
      if (!is_caused_by_unparsed_object(finding)) damage = finding;
    }
    return SQLITE_OK;
  }

  // SQLite has no callback for a missing function, so every word of the schema becomes one.
  int substitute_application() {
    constexpr const char* kReadSchema =
        "PRAGMA ignore_check_constraints = 1;"
        "SELECT group_concat(sql, char(10)) FROM sqlite_master WHERE type IN ('table', 'index')";
    std::string schema;
    int code = ask_value(handle_, kReadSchema, schema);

    // SQLite calls a schema malformed if it passes other arguments to a built-in function, as to ICU's lower().
    while (code == SQLITE_CORRUPT) {
      const bool has_new_name = substitute_functions(sqlite3_errmsg(handle_));
      code = ask_value(handle_, kReadSchema, schema);
      if (!has_new_name) break;
    }
    if (code != SQLITE_OK) return code;

    if (sqlite3_drop_modules != nullptr) sqlite3_drop_modules(handle_, nullptr);
    substitute_functions(schema);
    return SQLITE_OK;
  }

  // Returns true if `text` has a word that was no function yet.
  bool substitute_functions(const std::string& text) {
    const auto note_call = [](sqlite3_context*, int, sqlite3_value**) { has_used_substitute = true; };
    const size_t known = functions_.size();

    for (base::SqlWords words(text); !words.rest().empty();) {
      const std::string word = words.next();
      if (!functions_.insert(word).second) continue;
      sqlite3_create_function(handle_, word.c_str(), -1,
                              SQLITE_UTF8 | SQLITE_DETERMINISTIC | SQLITE_INNOCUOUS, nullptr, note_call,
                              nullptr, nullptr);
    }
    return functions_.size() > known;
  }

  // SQLite opens no index without its collation.
  static void substitute_collation(void*, sqlite3* handle, int, const char* name) {
    has_used_substitute = true;
    const auto compare = [](void*, int, const void*, int, const void*) { return 0; };
    sqlite3_create_collation(handle, name, SQLITE_UTF8, nullptr, compare);
  }

  sqlite3* const handle_;
  std::set<std::string> functions_;
};

// A connection through the application's VFS. Closing it writes nothing, so what it has not completed stays as it
// was.
class StockDatabase {
 public:
  // `uri`: empty, or what is opened in place of `path`.
  explicit StockDatabase(const std::string& path, const std::string& uri = "") : path_(path) {
    const int flags = SQLITE_OPEN_PRIVATECACHE |
                      (uri.empty() ? SQLITE_OPEN_READWRITE : SQLITE_OPEN_READONLY | SQLITE_OPEN_URI);
    opens_stock_database = true;
    result_ = sqlite3_open_v2((uri.empty() ? path : uri).c_str(), &handle_, flags, plain_vfs_name());
    opens_stock_database = false;
    if (result_ != SQLITE_OK) return;
    sqlite3_busy_timeout(handle_, kBusyTimeoutMs);
    sqlite3_db_config(handle_, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1, nullptr);
  }
  ~StockDatabase() { sqlite3_close(handle_); }
  StockDatabase(const StockDatabase&) = delete;
  StockDatabase& operator=(const StockDatabase&) = delete;

  // Runs a statement, and returns the first value of its last row.
  Result<std::string> ask(const char* sql) {
    std::string value;
    if (result_ == SQLITE_OK) result_ = ask_value(handle_, sql, value);
    if (result_ == SQLITE_OK) return value;
    return failure();
  }

  // Returns what DamageSearch finds, or an empty text.
  Result<std::string> find_damage(bool compares_rows) {
    std::string damage;
    if (result_ == SQLITE_OK) result_ = DamageSearch(handle_).run(compares_rows, damage);
    if (result_ == SQLITE_OK) return damage;
    return failure();
  }

  // `is_cancelled` must last until this is called with null. It has no effect if SQLite was built without the progress callback.
  void interrupt_if(const Cancel* is_cancelled) {
    if (result_ != SQLITE_OK || sqlite3_progress_handler == nullptr) return;

    const auto ask_cancel = [](void* cancel) { return (*static_cast<const Cancel*>(cancel))() ? 1 : 0; };
    const int steps = is_cancelled != nullptr ? kStepsBetweenCancelChecks : 0;
    sqlite3_progress_handler(handle_, steps, ask_cancel, const_cast<Cancel*>(is_cancelled));
  }

  [[nodiscard]] std::string error() const { return sqlite3_errmsg(handle_); }

 private:
  static const char* plain_vfs_name() {
    sqlite3_vfs* vfs = plain_vfs();
    return vfs == nullptr ? nullptr : vfs->zName;
  }

  Status failure() {
    const int code = result_ & 0xff;
    if (code == SQLITE_BUSY || code == SQLITE_LOCKED) {
      return {Code::kBusy,
              "another program has " + path_ + " open; close the database in that program and try again"};
    }
    return {Code::kRefused,
            "a write to " + path_ +
                " by another program was interrupted, and SQLite cannot complete or roll back that write: " +
                error()};
  }

  const std::string& path_;
  sqlite3* handle_ = nullptr;
  int result_ = SQLITE_OK;
};

Result<bool> has_content(const std::string& wal_path) {
  const Result<FileInfo> wal = posix_files().path_info(wal_path);
  if (wal.status().code() == Code::kNotFound) return false;
  DQLITE_TRY(wal);
  return wal->size_bytes > kEmptyWalBytes;
}

Status check(StockDatabase& database, const std::string& what) {
  DQLITE_TRY_VALUE(const std::string damage, database.find_damage(true));
  return damage.empty() ? Status::ok() : Status(Code::kRefused, what + ": " + damage);
}

Status recover(const std::string& path, const Cancel& is_cancelled) {
  DQLITE_TRY(check_wal_has_database(posix_files(), path));

  StockDatabase database(path);
  database.interrupt_if(&is_cancelled);
  Status whole =
      check(database, path + " and its -wal file failed the integrity check and may not belong together");
  if (!whole) return whole;

  database.interrupt_if(nullptr);
  DQLITE_TRY_VALUE(const std::string mode, database.ask("PRAGMA journal_mode = DELETE"));
  if (mode == "delete") return Status::ok();
  return {Code::kRefused,
          formatted("cannot change the journal mode of {}: it is still '{}', expected 'delete'", path, mode)};
}

}  // namespace

bool is_opening_for_recovery() {
  return opens_stock_database;
}

Result<bool> needs_recovery(const std::string& path) {
  Result<bool> has_wal = has_content(path + "-wal");
  if (!has_wal || *has_wal) return has_wal;
  DQLITE_TRY_VALUE(const FoundJournal journal, inspect_journal(posix_files(), path + "-journal"));
  return journal.state != JournalState::kNone && journal.state != JournalState::kInert;
}

Status check_with_sqlite(const std::string& path) {
  StockDatabase database(path);
  return check(database, path + " failed the integrity check");
}

std::string immutable_uri(const std::string& path) {
  std::string uri = "file:";
  for (const char c : path) uri += c == '%' ? "%25" : c == '?' ? "%3F" : c == '#' ? "%23" : std::string(1, c);
  return uri + "?immutable=1";
}

Status check_locked_file(const std::string& path) {
  StockDatabase database(path, immutable_uri(path));
  const Result<std::string> found = database.find_damage(false);
  if (found.is_ok() && found->empty()) return Status::ok();
  return {Code::kRefused, "the file failed the integrity check (" + (found ? *found : database.error()) +
                              "); copy it again, or repair it with sqlite3's .recover"};
}

Status check_pages(sqlite3* handle) {
  std::string damage;
  if (DamageSearch(handle).run(false, damage) != SQLITE_OK) return {Code::kRefused, sqlite3_errmsg(handle)};
  if (!damage.empty()) return {Code::kCorrupt, "the file is corrupt: " + damage};
  return Status::ok();
}

// Threads that open the database at the same time wait for the first one, which does the work for all.
Status recover_with_sqlite(const std::string& path, const Cancel& is_cancelled) {
  const base::NoFork no_fork;           // a child would inherit the mutex, and what SQLite knows of its locks
  static Mutex& settling = *new Mutex;  // guards no field; it serializes this function
  const MutexLock one_at_a_time(settling);
  const Result<bool> needed = needs_recovery(path);
  return needed && *needed ? recover(path, is_cancelled) : needed.status();
}

}  // namespace dqlite::vfs
