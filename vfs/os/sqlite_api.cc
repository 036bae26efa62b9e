#include "vfs/os/sqlite_api.h"

extern "C" {
const sqlite3_api_routines* sqlite3_api = nullptr;
}

namespace dqlite::vfs {
namespace {

std::string was_omitted(const std::string& options) {
  return options.empty() ? "" : "the SQLite library in this process was built with" + options;
}

}  // namespace

void set_sqlite_api(const sqlite3_api_routines* api) {
  sqlite3_api = api;
}

bool lacks_mutexes() {
  return sqlite3_api->mutex_try == nullptr;
}

bool lacks_progress_callback() {
  return sqlite3_api->progress_handler == nullptr;
}

std::string why_no_tables() {
  return was_omitted(sqlite3_api->create_module_v2 == nullptr ? " SQLITE_OMIT_VIRTUALTABLE" : "");
}

// Without these routines a client could reach the host's other files, and its program would get texts instead of times.
std::string why_no_clients() {
  std::string options;
  if (sqlite3_api->set_authorizer == nullptr) options += " SQLITE_OMIT_AUTHORIZATION";
  if (sqlite3_api->column_decltype == nullptr) options += " SQLITE_OMIT_DECLTYPE";
  return was_omitted(options);
}

}  // namespace dqlite::vfs
