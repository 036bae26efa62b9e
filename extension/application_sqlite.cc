#include "extension/application_sqlite.h"

#include "codec/base/formatted.h"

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
    return formatted(
        "unsupported SQLite build: this program's SQLite {} was built with SQLITE_{}, which {}; use a build "
        "without that option",
        api.libversion(), option.name, option.consequence);
  }
  return {};
}

}  // namespace dqlite::extension
