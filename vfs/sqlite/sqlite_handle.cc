#include "vfs/sqlite/sqlite_handle.h"

#include <algorithm>
#include <atomic>
#include <cctype>
#include <cstddef>
#include <cstring>
#include <memory>
#include <utility>

#include "codec/base/text/sql_words.h"
#include "vfs/os/routine_slots.h"
#include "vfs/sqlite/error_codes.h"

namespace dqlite::vfs {
namespace {

constexpr ptrdiff_t kFlagNotSearched = -1;
constexpr ptrdiff_t kFlagNotFound = -2;

// Returns sqlite3_is_interrupted, which needs SQLite 3.41.
auto is_interrupted_function() {
  int (*function)(sqlite3*) = nullptr;
  const auto* table = reinterpret_cast<const char*>(sqlite3_api);
  std::memcpy(&function, table + kIsInterruptedSlot * sizeof(function), sizeof(function));
  return function;
}

// Returns the offset of the one `int` that sqlite3_interrupt() sets in a handle, by trying that on a private handle.
//
// Before 3.41, only a statement reports an interrupt. A VFS cannot prepare or run one, because that restarts the count
// of the busy handler, so that the busy timeout would never end.
ptrdiff_t find_interrupt_flag() {
  sqlite3* handle = nullptr;
  const int rc = sqlite3_open_v2(":memory:", &handle, SQLITE_OPEN_READWRITE, nullptr);
  const auto close = [](sqlite3* opened) { sqlite3_close(opened); };
  const std::unique_ptr<sqlite3, decltype(close)> owner(handle, close);
  if (rc != SQLITE_OK) return rc == SQLITE_NOMEM ? kFlagNotSearched : kFlagNotFound;

  const int* words = reinterpret_cast<const int*>(handle);
  const std::vector<int> before(words, words + sqlite3_msize(handle) / sizeof(int));
  sqlite3_interrupt(handle);

  const auto [old_word, new_word] = std::mismatch(before.begin(), before.end(), words);
  if (old_word == before.end() || *old_word != 0 || *new_word != 1) return kFlagNotFound;
  if (!std::equal(old_word + 1, before.end(), new_word + 1)) return kFlagNotFound;
  return (new_word - words) * static_cast<ptrdiff_t>(sizeof(int));
}

constinit std::atomic<ptrdiff_t> interrupt_flag_offset{kFlagNotSearched};

// Returns the third pointer of a statement. In all known versions it is the next statement (SQLite's struct Vdbe).
sqlite3_stmt* link_of(const sqlite3_stmt* statement) {
  void* next = nullptr;
  std::memcpy(&next, reinterpret_cast<const char*>(statement) + 2 * sizeof(next), sizeof(next));
  return static_cast<sqlite3_stmt*>(next);
}

}  // namespace

// SQLite cannot be asked which statement runs, and drivers cache a thousand statements. sqlite3_next_stmt spends most
// of its time on the mutex, which the caller holds already. So the links are read directly if the first agrees with it.
sqlite3_stmt* next_running(sqlite3* handle, sqlite3_stmt* statement) {
  bool has_known_links = false;
  do {
    if (has_known_links) {
      statement = link_of(statement);
    } else {
      const sqlite3_stmt* previous = std::exchange(statement, sqlite3_next_stmt(handle, statement));
      has_known_links = previous != nullptr && link_of(previous) == statement;
    }
  } while (statement != nullptr && sqlite3_stmt_busy(statement) == 0);
  return statement;
}

RunningStatements running_statements(sqlite3* handle) {
  RunningStatements running{next_running(handle)};
  for (sqlite3_stmt* each = running.first; each != nullptr; each = next_running(handle, each)) {
    if (sqlite3_stmt_readonly(each) != 0) continue;
    if (running.only_writer != nullptr) return {running.first};

    running.only_writer = each;
  }
  return running;
}

// Only the statement of a blob has no text.
bool is_writable_blob(sqlite3_stmt* statement) {
  return statement != nullptr && sqlite3_sql(statement) == nullptr && sqlite3_stmt_readonly(statement) == 0;
}

std::string first_word(const char* sql) {
  base::SqlWords words(sql == nullptr ? "" : sql);
  words.skip_empty_statements();

  std::string word = words.next();
  for (char& c : word) c = static_cast<char>(std::toupper(static_cast<unsigned char>(c)));
  return word;
}

bool runs_statement(sqlite3* handle, std::initializer_list<std::string_view> words) {
  for (sqlite3_stmt* each = next_running(handle); each != nullptr; each = next_running(handle, each)) {
    if (std::ranges::contains(words, first_word(sqlite3_sql(each)))) return true;
  }
  return false;
}

sqlite3_file* file_of(sqlite3* handle, const char* schema) {
  sqlite3_file* file = nullptr;
  sqlite3_file_control(handle, schema, SQLITE_FCNTL_FILE_POINTER, &file);
  return file;
}

// Returns the name of this database in its handle. An older SQLite is asked about its main database instead.
const char* SqliteHandle::schema_name() const {
  if (!can_list_databases()) return "main";
  for (int i = 0; const char* name = sqlite3_db_name(get(), i); i++) {
    if (file_of(get(), name) == file_) return name;
  }
  return nullptr;
}

// A statement that begins a transaction has a READ lock when it asks for WRITE, but counts as outside a transaction
// until it has both (btree.c, sqlite3BtreeBeginTrans).
bool SqliteHandle::transaction_is_open() const {
  // sqlite3_get_autocommit would not tell: after a plain BEGIN the first statement opens the transaction, and
  // SQLite begins that anew after SQLITE_BUSY [V-B3].
  return sqlite3_txn_state(get(), schema_name()) != SQLITE_TXN_NONE;
}

// SQLite hands its busy handler to the VFS, which may call it wherever it waits.
bool SqliteHandle::call_busy_handler() {
  if (busy_handler_ == nullptr) return false;
  const auto call = reinterpret_cast<int (*)(void*)>(busy_handler_[0]);
  return call != nullptr && call(busy_handler_[1]) != 0;
}

bool SqliteHandle::is_interrupted() const {
  sqlite3* handle = get();
  if (handle == nullptr) return false;
  if (sqlite3_libversion_number() >= 3041000) {
    const auto function = is_interrupted_function();
    return function != nullptr && function(handle) != 0;
  }

  if (interrupt_flag_offset == kFlagNotSearched) interrupt_flag_offset = find_interrupt_flag();
  const ptrdiff_t offset = interrupt_flag_offset;
  if (offset < 0) return false;
  const auto* flag = reinterpret_cast<const int*>(reinterpret_cast<const char*>(handle) + offset);
  return __atomic_load_n(flag, __ATOMIC_RELAXED) != 0;
}

int SqliteHandle::fail_interrupted() {
  return fail(SQLITE_INTERRUPT, "interrupted while waiting for a leader or a lock; nothing was committed");
}

int SqliteHandle::fail(int code, const std::string& message) {
  has_failed_ = true;
  report_error(get(), code, message);
  return code;
}

// COMMIT may fail only with SQLITE_IOERR, SQLITE_FULL or their extended codes. After plain SQLITE_BUSY SQLite keeps
// the transaction, and the next COMMIT returns OK without having asked the cluster [A11, V-A6].
int SqliteHandle::fail_commit(const Status& status) {
  switch (status.code()) {
    case Code::kFull:
      return fail(SQLITE_FULL, status.message());
    case Code::kUnknown:
      return fail(codec::kLeadershipLost, status.message());
    case Code::kNotCommitted:
      return fail(codec::kNotCommitted, status.message());
    case Code::kPoisoned:
      return fail(codec::kNodeFailed, status.message());
    default:
      return fail(SQLITE_IOERR_READ, status.message());
  }
}

int SqliteHandle::busy(const std::string& database) {
  if (std::exchange(has_failed_, false))
    report_error(get(), SQLITE_BUSY, "another transaction is writing to " + database);
  return SQLITE_BUSY;
}

}  // namespace dqlite::vfs
