#include "vfs/sqlite/stock_recovery.h"

#include <algorithm>
#include <cctype>
#include <set>

#include "codec/base/fork.h"
#include "codec/base/mutex.h"
#include "vfs/file/rollback_journal.h"
#include "vfs/file/stray_wal.h"
#include "vfs/os/files.h"
#include "vfs/os/sqlite_api.h"
#include "vfs/sqlite/default_vfs.h"

namespace dqlite::vfs {
namespace {

constexpr uint64_t kEmptyWalBytes = 32;
constexpr int kBusyTimeoutMs = 500;  // how long to wait for programs that have the file open

thread_local bool opens_stock_database = false;

// Begins the result of an integrity check that is about pages, and not about the values of a row. Pages are checked first.
constexpr const char* kPageFinding = "*** in database ";

std::string finding_in_one_line(std::string finding) {
  if (finding.starts_with(kPageFinding)) finding.erase(0, finding.find('\n') + 1);
  std::ranges::replace(finding, '\n', ' ');
  return finding;
}

std::set<std::string> words_of_schema(const std::string& sql) {
  const auto is_letter = [](unsigned char c) {
    return std::isalnum(c) != 0 || c == '_' || c == '$' || c >= 0x80;
  };
  std::set<std::string> words;
  for (auto end = sql.begin(); end != sql.end();) {
    const auto begin = std::find_if(end, sql.end(), is_letter);
    end = std::find_if_not(begin, sql.end(), is_letter);
    if (begin != end) words.emplace(begin, end);
  }
  return words;
}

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
    sqlite3_collation_needed(handle_, this, substitute_collation);
  }
  ~StockDatabase() { sqlite3_close(handle_); }
  StockDatabase(const StockDatabase&) = delete;
  StockDatabase& operator=(const StockDatabase&) = delete;

  // Runs a statement, and returns the first value of its last row.
  Result<std::string> ask(const char* sql) {
    std::string value;
    const auto take = [](void* out, int count, char** values, char**) {
      if (count > 0 && values[0] != nullptr) *static_cast<std::string*>(out) = values[0];
      return 0;
    };
    if (result_ == SQLITE_OK) result_ = sqlite3_exec(handle_, sql, take, &value, nullptr);
    if (result_ == SQLITE_OK) return value;
    return failure();
  }

  // Returns the first damage to the structure of the pages, or an empty text. With `compares_rows` it also checks the
  // rows and compares them with their indexes, unless that would need code of the application.
  Result<std::string> find_damage(bool compares_rows) {
    DQLITE_TRY(substitute_application());
    Result<std::string> checked = ask(compares_rows ? "PRAGMA integrity_check(1)" : "PRAGMA quick_check(1)");
    if (compares_rows && is_uncheckable()) {
      result_ = SQLITE_OK;
      checked = ask("PRAGMA quick_check(1)");  // evaluates no expression of an index
    }
    DQLITE_TRY_VALUE(const std::string found, std::move(checked));
    const bool is_damage =
        found.starts_with(kPageFinding) || (compares_rows && !has_substitute_ && found != "ok");
    return is_damage ? finding_in_one_line(found) : std::string();
  }

  // True if SQLite could not compile the last statement, as for a function whose name needs quoting.
  [[nodiscard]] bool is_uncheckable() const { return result_ == SQLITE_ERROR; }
  [[nodiscard]] std::string error() const { return sqlite3_errmsg(handle_); }

 private:
  // Makes a check independent of the application's modules, tokenizers and functions, which may also replace
  // built-in ones. SQLite has no callback for a missing function, so every word of the schema becomes one.
  Status substitute_application() {
    DQLITE_TRY(ask("PRAGMA ignore_check_constraints = 1"));
    DQLITE_TRY_VALUE(const std::string schema,
                     ask("SELECT group_concat(sql) FROM sqlite_master WHERE type IN ('table', 'index')"));
    if (sqlite3_drop_modules != nullptr) sqlite3_drop_modules(handle_, nullptr);
    const auto note_call = [](sqlite3_context* context, int, sqlite3_value**) {
      static_cast<StockDatabase*>(sqlite3_user_data(context))->has_substitute_ = true;
    };
    for (const std::string& word : words_of_schema(schema)) {
      sqlite3_create_function(handle_, word.c_str(), -1,
                              SQLITE_UTF8 | SQLITE_DETERMINISTIC | SQLITE_INNOCUOUS, this, note_call, nullptr,
                              nullptr);
    }
    return Status::ok();
  }

  // Registers a substitute for a missing collation, since SQLite opens no index without. Nothing is searched or
  // written with it.
  static void substitute_collation(void* self, sqlite3* handle, int, const char* name) {
    static_cast<StockDatabase*>(self)->has_substitute_ = true;
    const auto compare = [](void*, int, const void*, int, const void*) { return 0; };
    sqlite3_create_collation(handle, name, SQLITE_UTF8, nullptr, compare);
  }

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
  bool has_substitute_ = false;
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

Status recover(const std::string& path) {
  DQLITE_TRY(check_wal_has_database(posix_files(), path));

  StockDatabase database(path);
  Status whole =
      check(database, path + " and its -wal file failed the integrity check and may not belong together");
  if (!whole) return whole;
  DQLITE_TRY_VALUE(const std::string mode, database.ask("PRAGMA journal_mode = DELETE"));
  if (mode == "delete") return Status::ok();
  return {Code::kRefused,
          "cannot change the journal mode of " + path + ": it is still '" + mode + "', expected 'delete'"};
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

// An immutable file is read without locks, and without a -wal or -shm.
Status check_locked_file(const std::string& path) {
  std::string uri = "file:";
  for (const char c : path) uri += c == '%' ? "%25" : c == '?' ? "%3F" : c == '#' ? "%23" : std::string(1, c);
  StockDatabase database(path, uri + "?immutable=1");
  const Result<std::string> found = database.find_damage(false);
  if (found ? found->empty() : database.is_uncheckable()) return Status::ok();
  return {Code::kRefused, "the file failed the integrity check (" + (found ? *found : database.error()) +
                              "); copy it again, or repair it with sqlite3's .recover"};
}

// Threads that open the database at the same time wait for the first one, which does the work for all.
Status recover_with_sqlite(const std::string& path) {
  const base::NoFork no_fork;           // a child would inherit the mutex, and what SQLite knows of its locks
  static Mutex& settling = *new Mutex;  // guards no field; it serializes this function
  const MutexLock one_at_a_time(settling);
  const Result<bool> needed = needs_recovery(path);
  return needed && *needed ? recover(path) : needed.status();
}

}  // namespace dqlite::vfs
