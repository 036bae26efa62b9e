// Tells an application how far a long SQL function has come. Used on the connection's thread.
#pragma once

#include <cstdint>
#include <string>

#include "codec/base/formatted.h"
#include "vfs/os/sqlite_api.h"

namespace dqlite::extension {

// Calls the SQL function dqlite_progress(done, total), which does nothing unless the application has replaced it.
// Returns false if it fails.
inline bool report_progress(sqlite3* handle, uint64_t done, uint64_t total) {
  const std::string sql = formatted("SELECT dqlite_progress({}, {})", done, total);
  return sqlite3_exec(handle, sql.c_str(), nullptr, nullptr, nullptr) == SQLITE_OK;
}

}  // namespace dqlite::extension
