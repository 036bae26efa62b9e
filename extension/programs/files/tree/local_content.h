// Reads the digest of a local file, in both forms that the store has for files. One thread; calls block on the disk.
#pragma once

#include <optional>

#include "extension/programs/files/tree/directory.h"

namespace dqlite::launcher::files {

// Returns the digest of what is at `place`, and syncs a file unless its last change was before `synced_ns`. Returns nothing if it cannot
// be read.
std::optional<uint64_t> read_digest(const Place& place, const FileInfo& info, int64_t synced_ns = INT64_MIN);

struct SideFiles {
  bool has_commits = false;  // true if SQLite would recover any from the WAL
  bool has_hot_journal = false;

  [[nodiscard]] bool change_main_file() const { return has_commits || has_hot_journal; }
};
// An unreadable WAL counts as having commits, and an unreadable journal as hot.
SideFiles side_files_of(const Place& main);

// True for a database that has neither a WAL nor a hot journal. Its files do not show whether a writer with `journal_mode` MEMORY or OFF was killed.
bool may_have_half_transaction(const Place& main);

// Returns the digest that the last commit of a database has page by page, and syncs its main file. Returns nothing if it is no database,
// or cannot be read.
std::optional<uint64_t> read_paged_digest(const Place& main, uint64_t max_bytes);

}  // namespace dqlite::launcher::files
