#include "extension/gateway/client_rights.h"

#include <strings.h>

#include <algorithm>
#include <cstdlib>
#include <iterator>

namespace dqlite::extension {
namespace {

// Pragmas that change settings of the whole process.
constexpr const char* kDeniedPragmas[] = {"temp_store_directory", "data_store_directory", "soft_heap_limit",
                                          "hard_heap_limit"};
// Functions that write files, reach other machines, end the node, or never return.
constexpr const char* kDeniedFunctions[] = {"dqlite_backup", "dqlite_recover", "dqlite_stop",
                                            "dqlite_serve",  "dqlite_exec",    "load_extension"};
constexpr const char* kDeniedTables[] = {"dqlite_query"};

template <size_t size>
int judge(const char* name, const char* const (&denied)[size]) {
  const auto is_it = [name](const char* each) { return ::strcasecmp(name, each) == 0; };
  return name != nullptr && std::any_of(std::begin(denied), std::end(denied), is_it) ? SQLITE_DENY
                                                                                     : SQLITE_OK;
}

int judge_action(void* turn_patience_ms, int action, const char* first, const char* second, const char*,
                 const char*) {
  switch (action) {
    case SQLITE_ATTACH:
      // VACUUM attaches a file without a name.
      return first != nullptr && *first == '\0' ? SQLITE_OK : SQLITE_DENY;
    case SQLITE_PRAGMA:
      if (::strcasecmp(first, "busy_timeout") == 0 && second != nullptr) {
        *static_cast<int*>(turn_patience_ms) =
            std::atoi(second);  // parsed as by SQLite, which also sets it while it compiles
        return SQLITE_IGNORE;
      }
      return judge(first, kDeniedPragmas);
    case SQLITE_FUNCTION:
      return judge(second, kDeniedFunctions);
    case SQLITE_READ:
      return judge(first, kDeniedTables);
    default:
      return SQLITE_OK;
  }
}

}  // namespace

void limit_rights(sqlite3* handle, int& turn_patience_ms) {
  sqlite3_set_authorizer(handle, judge_action, &turn_patience_ms);
}

}  // namespace dqlite::extension
