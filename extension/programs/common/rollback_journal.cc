#include "extension/programs/common/rollback_journal.h"

#include <fstream>

#include "codec/base/io/node_files.h"
#include "codec/base/text/quoting.h"

namespace dqlite::launcher {

bool has_rollback_journal(const std::string& path) {
  // See "File format version numbers" in SQLite's file format.
  constexpr int kReadVersionOffset = 19;
  constexpr int kRollbackVersion = 1;
  return base::has_sqlite_header(path) &&
         std::ifstream(path).seekg(kReadVersionOffset).get() == kRollbackVersion;
}

std::string rollback_journal_notice(const std::string& path) {
  return path +
         " has a rollback journal, so responses stall once commits come faster than the whole file can be read; unless "
         "the program sets the journal mode itself, run once on the active machine: sqlite3 " +
         base::shell_word(path) + " 'PRAGMA journal_mode = WAL'";
}

}  // namespace dqlite::launcher
