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
constexpr const char* kDeniedFunctions[] = {"dqlite_backup", "dqlite_recover",   "dqlite_stop",
                                            "dqlite_serve",  "dqlite_exec",      "load_extension",
                                            "dqlite_key",    "dqlite_client_key"};
constexpr const char* kNodeFunctions[] = {"dqlite_join", "dqlite_found", "dqlite_remove", "dqlite_role",
                                          "dqlite_transfer"};
// What SQLite allows on a read-only connection, and changes something here.
constexpr const char* kWriterFunctions[] = {"dqlite_checkpoint"};
constexpr const char* kWriterPragmas[] = {"wal_checkpoint"};
constexpr const char* kDeniedTables[] = {"dqlite_query"};

template <size_t size>
int judge(const char* name, const char* const (&denied)[size]) {
  const auto is_it = [name](const char* each) { return ::strcasecmp(name, each) == 0; };
  return name != nullptr && std::any_of(std::begin(denied), std::end(denied), is_it) ? SQLITE_DENY
                                                                                     : SQLITE_OK;
}

int judge_function(const char* name, raft::tls::Rights rights) {
  int verdict = judge(name, kDeniedFunctions);
  if (verdict == SQLITE_OK && rights != raft::tls::Rights::kNode) verdict = judge(name, kNodeFunctions);
  if (verdict == SQLITE_OK && rights == raft::tls::Rights::kReader) verdict = judge(name, kWriterFunctions);
  return verdict;
}

int judge_action(void* rights, int action, const char* first, const char* second, const char*, const char*) {
  ClientRights& client = *static_cast<ClientRights*>(rights);
  switch (action) {
    case SQLITE_ATTACH:
      // VACUUM attaches a file without a name.
      return first != nullptr && *first == '\0' ? SQLITE_OK : SQLITE_DENY;
    case SQLITE_PRAGMA:
      if (::strcasecmp(first, "busy_timeout") == 0 && second != nullptr) {
        client.turn_patience_ms = std::atoi(second);  // as SQLite, which also sets it while it compiles
        return SQLITE_IGNORE;
      }
      if (client.rights == raft::tls::Rights::kReader && judge(first, kWriterPragmas) != SQLITE_OK)
        return SQLITE_DENY;
      return judge(first, kDeniedPragmas);
    case SQLITE_FUNCTION:
      return judge_function(second, client.rights);
    case SQLITE_READ:
      return judge(first, kDeniedTables);
    default:
      return SQLITE_OK;
  }
}

}  // namespace

void limit_rights(sqlite3* handle, ClientRights& client) {
  sqlite3_set_authorizer(handle, judge_action, &client);
}

}  // namespace dqlite::extension
