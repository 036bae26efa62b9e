// The `sqlite3*` to which a connection belongs: what the VFS asks SQLite about the running statement, the
// application's busy handler, and the message for dqlite_last_error().
//
// The parts of a Connection call it on the connection's thread. Any thread may call `get`.
#pragma once

#include <atomic>
#include <initializer_list>
#include <string>
#include <string_view>
#include <vector>

#include "codec/base/status.h"
#include "vfs/os/sqlite_api.h"

namespace dqlite::vfs {

// Returns the running statement of a handle that comes after `statement`, or null. Requires the handle's mutex.
sqlite3_stmt* next_running(sqlite3* handle, sqlite3_stmt* statement = nullptr);
struct RunningStatements {
  sqlite3_stmt* first = nullptr;
  sqlite3_stmt* only_writer = nullptr;  // null if several may write, because any may be the caller
};
// Returns the first running statement and the only writer, from one pass over the handle's statements.
RunningStatements running_statements(sqlite3* handle);
// True for the statement behind a blob that is open for writing.
bool is_writable_blob(sqlite3_stmt* statement);
// Returns the first word of a statement in upper case. Skips blanks, semicolons and comments.
std::string first_word(const char* sql);
// True if a running statement of the handle begins with one of `words`.
bool runs_statement(sqlite3* handle, std::initializer_list<std::string_view> words);
// Returns the open file of a database of the handle, or null. `schema` is "main", or a name from ATTACH.
sqlite3_file* file_of(sqlite3* handle, const char* schema);
// True if SQLite can list the databases of a handle. sqlite3_db_name exists since version 3.39.
inline bool can_list_databases() {
  return sqlite3_libversion_number() >= 3039000;
}

// A function that returns one part of every connection of a handle.
template <typename Part>
using PartsOf = std::vector<Part*> (*)(sqlite3* handle);

class SqliteHandle {
 public:
  // `file` is the connection's main file.
  explicit SqliteHandle(const sqlite3_file* file) : file_(file) {}

  // These two take the arguments of SQLITE_FCNTL_PDB and SQLITE_FCNTL_BUSYHANDLER. Both point into SQLite's memory,
  // where SQLite may change the values at any time.
  void set_handle(sqlite3** handle) { handle_.store(handle, std::memory_order_release); }
  void set_busy_handler(void** function_and_argument) { busy_handler_ = function_and_argument; }

  // Returns null until SQLite has named the handle.
  [[nodiscard]] sqlite3* get() const {
    sqlite3** pointer = handle_.load(std::memory_order_acquire);
    return pointer != nullptr ? *pointer : nullptr;
  }
  // True between BEGIN and the end of that transaction.
  [[nodiscard]] bool has_explicit_transaction() const { return sqlite3_get_autocommit(get()) == 0; }
  // True if SQLite had begun a transaction on this database before its present call.
  [[nodiscard]] bool transaction_is_open() const;
  [[nodiscard]] sqlite3_stmt* writing_statement() const { return running_statements(get()).only_writer; }
  // Calls the application's busy handler, which sleeps for a moment. Returns false if there is none, or it gives up.
  bool call_busy_handler();
  // Does the same, but returns false after an interrupt.
  bool wait_in_busy_handler() { return !is_interrupted() && call_busy_handler(); }
  // True after sqlite3_interrupt(), until SQLite begins a statement while no other runs.
  [[nodiscard]] bool is_interrupted() const;

  // Keeps `message` for dqlite_last_error(), and returns `code`.
  int fail(int code, const std::string& message);
  // The same for a wait that an interrupt has ended.
  int fail_interrupted();
  // The same for a transaction that is not committed, with a code that makes SQLite roll it back.
  int fail_commit(const Status& status);
  // Returns SQLITE_BUSY for an ordinary wait. That is no error, and gets a message only to replace a stale one.
  int busy(const std::string& database);

 private:
  [[nodiscard]] const char* schema_name() const;

  const sqlite3_file* const file_;
  std::atomic<sqlite3**> handle_{nullptr};
  void** busy_handler_ = nullptr;
  bool has_failed_ = false;  // true if dqlite_last_error() reports anything but an ordinary wait
};

}  // namespace dqlite::vfs
