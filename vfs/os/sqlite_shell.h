// Recognizes SQLite's command-line shell. Any thread.
#pragma once

#include <cerrno>
#include <string_view>

namespace dqlite::vfs {

inline bool is_sqlite_shell() {
  return std::string_view(program_invocation_short_name) == "sqlite3";
}

}  // namespace dqlite::vfs
