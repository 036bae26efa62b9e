// What a connection sees while its node joins a cluster and has no data yet. An empty database would be wrong, because
// statements would fail with "no such table". The pages that the node has replayed so far are hidden, because they may
// belong to a database that was dropped long ago.
//
// A statement that reads waits for the data in the busy handler, and is then refused with SQLITE_BUSY. But its preparation
// fails first if it names a table. SQLite then checks the schema three times, each with a read lock:
//
// - The first check reads the schema (prepare.c, sqlite3InitOne). It must succeed, because tables such as
//   dqlite_status need it, too. It finds no tables.
// - When a table is missing, SQLite checks whether the schema has changed (schemaIsValid). An error would count as
//   "no", so SQLite is shown a *placeholder*: another schema version, also without tables.
// - For the new version SQLite prepares the statement once more. This check waits in the busy handler for the data,
//   and is refused if they do not arrive.
//
// The placeholder is page 1 of a database that claims to have more pages, and these cannot be read. So
// sqlite3_backup_step, which also takes a read lock without a statement, copies nothing.
//
// Called on the connection's thread.
#pragma once

#include <functional>
#include <span>
#include <utility>

#include "vfs/sqlite/wal_view.h"

namespace dqlite::vfs {

class JoiningSchema {
 public:
  // `reopen` moves `access` to the database that has the name now, and returns false if there is none.
  JoiningSchema(
      const DatabaseAccess& access, SqliteHandle& handle, WalView& view, PartsOf<JoiningSchema> schemas_of,
      std::function<bool()> reopen = [] { return false; })
      : access_(access), handle_(handle), view_(view), schemas_of_(schemas_of), reopen_(std::move(reopen)) {}

  // Called when SQLite takes a read lock, except at its second attempt. Returns SQLITE_OK if SQLite may read.
  int lock_read();
  // Called when SQLite releases a read lock under which it has read.
  void unlock_read();
  // True if the database was hidden at the last read lock.
  [[nodiscard]] bool awaits_state() const { return awaits_state_; }
  [[nodiscard]] bool shows_placeholder() const { return cookie_ != 0; }
  // Answers a read of the placeholder: page 1 is that of an empty database, and other pages are errors.
  int read_placeholder(std::span<uint8_t> out, sqlite3_int64 offset);

 private:
  enum class Seen : uint8_t {
    kUnread,
    kRead,
    kChanged,  // SQLite has read a schema, and was then shown another one
  };

  bool check_state();
  bool await_state();
  int refuse();
  void show_schema(uint32_t cookie);

  const DatabaseAccess& access_;
  SqliteHandle& handle_;
  WalView& view_;
  const PartsOf<JoiningSchema> schemas_of_;
  const std::function<bool()> reopen_;
  bool awaits_state_ = false;
  Seen seen_ = Seen::kUnread;
  uint32_t cookie_ = 0;  // the placeholder's schema version; 0 if SQLite is shown the database as it is
};

}  // namespace dqlite::vfs
