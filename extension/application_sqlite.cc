#include "extension/application_sqlite.h"

namespace dqlite::extension {
namespace {

struct Option {
  const char* name;  // as sqlite3_compileoption_used() expects it
  const char* consequence;
};

constexpr Option kUnusable[] = {
    {"OMIT_WAL", "omits the write-ahead log that replicated databases require"},
    // A connection in exclusive locking mode keeps its locks, and reads a WAL that nobody else can add to.
    {"DEFAULT_LOCKING_MODE=1", "makes every connection lock its database exclusively"},
};

}  // namespace

std::string obstacle_in(const sqlite3_api_routines& api) {
  if (api.libversion_number() < kOldestSqlite) {
    return "SQLite is too old: " + oldest_sqlite_text() + ", but this program has " + api.libversion();
  }
  // SQLITE_OMIT_COMPILEOPTION_DIAGS removes this function; nothing is known then.
  if (api.compileoption_used == nullptr) return {};
  for (const Option& option : kUnusable) {
    if (api.compileoption_used(option.name) == 0) continue;
    return std::string("unsupported SQLite build: this program's SQLite ") + api.libversion() +
           " was built with SQLITE_" + option.name + ", which " + option.consequence +
           "; use a build without that option";
  }
  return {};
}

}  // namespace dqlite::extension
