// Counts the attempts in a row in which one statement has taken the write lock, and has then found another schema. SQLite prepares
// such a statement again, and gives up after 50 attempts.
//
// Called on the connection's thread.
#pragma once

#include <cstdint>

#include "vfs/os/sqlite_api.h"

namespace dqlite::vfs {

class ExpiredAttempts {
 public:
  // Called when a write ends without a proposal. Returns the number of attempts, which is 0 if this one has not expired.
  //
  // SQLite with SQLITE_OMIT_DEPRECATED, as in better-sqlite3, does not say whether a statement has expired. A failed attempt then
  // counts too, but it continues a series only if the statement was prepared again since the previous attempt.
  uint32_t count(sqlite3* handle);
  void reset() { *this = {}; }

 private:
  const sqlite3_stmt* statement_ = nullptr;  // only compared
  int preparations_ = 0;                     // SQLite's counter, which covers all runs of a cached statement
  uint32_t attempts_ = 0;
};

}  // namespace dqlite::vfs
