#include "extension/programs/common/rollback_journal.h"

#include "codec/base/io/node_files.h"
#include "codec/base/io/small_file.h"
#include "codec/base/text/quoting.h"

namespace dqlite::launcher {

bool has_rollback_journal(const std::string& path) {
  // See "File format version numbers" in SQLite's file format.
  constexpr size_t kReadVersionOffset = 19;
  constexpr uint8_t kRollbackVersion = 1;
  if (!base::has_sqlite_header(path)) return false;

  const std::vector<uint8_t> header =
      base::read_small_file(path, {.most_bytes = kReadVersionOffset + 1}).bytes;
  return header.size() > kReadVersionOffset && header[kReadVersionOffset] == kRollbackVersion;
}

std::string rollback_journal_notice(const std::string& path) {
  return path +
         " has a rollback journal, so responses stall once commits come faster than the whole file can be read; unless "
         "the program sets the journal mode itself, run once on the active machine: sqlite3 " +
         base::shell_word(path) + " 'PRAGMA journal_mode = WAL'";
}

}  // namespace dqlite::launcher
