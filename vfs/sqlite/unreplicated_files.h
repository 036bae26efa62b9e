// Finds the existing SQLite files that a node is meant to replicate, and has not adopted yet.
//
// A file counts if it has a table, or a -wal or -journal with content. A file that is corrupt or unreadable counts if it is
// named like a database. In a selected directory, these do not count: links, copies such as app.db.bak and app.db.aside-1,
// the files of another node, and files that a program has opened with vfs=unix. A file that is stored page by page never counts.
//
// A search changes no file, needs no node, does not call SQLite, and keeps the POSIX locks of this process [V-C6]. Any thread;
// calls block on the disk.
#pragma once

#include <cstdint>
#include <functional>
#include <set>
#include <string>
#include <vector>

#include "codec/base/clock.h"
#include "codec/base/status.h"
#include "codec/base/threads/worker.h"

namespace dqlite::vfs {

// Which files of a node's directory are meant to be replicated.
struct Selection {
  enum class Scope : uint8_t { kNames, kDirectory, kSubdirectories };

  std::string directory;
  Scope scope = Scope::kNames;
  std::set<std::string> names{};  // relative to the directory; selected whatever the scope is
};

// Returns what DQLITE_DATABASE and `subdirectories` select for the node of `directory`. `opened` is the name of a database
// that a program opens through this VFS, or kNodeOnly, or empty. `has_subdirectories` is true if its URI has subdirectories=1.
Selection selection_of(const std::string& directory, const std::string& opened = "",
                       bool has_subdirectories = false);

struct UnreplicatedFile {
  std::string name;  // of the database
  std::string path;  // of its content, which is the candidate after an interrupted adoption (adopter.h)
  uint64_t size_bytes = 0;  // with the -wal
};

// True if the node has a checkpoint record of the database with this name.
using IsRecorded = std::function<bool(const std::string& name)>;
// Answers from the catalog in the dqlite-node of `directory`, as it is now.
IsRecorded read_stored_catalog(const std::string& directory);

// Returns the files in the order of their names. Without `is_recorded`, the catalog in dqlite-node decides, if there is one.
// What cannot be read is skipped, and added to `failures`. At `deadline`, or if it is cancelled, the search ends with what it has found.
std::vector<UnreplicatedFile> find_unreplicated_files(const Selection& selection, IsRecorded is_recorded = {},
                                                      Deadline deadline = Deadline::max(),
                                                      std::vector<Status>* failures = nullptr,
                                                      const Cancel& is_cancelled = {});

// Counts the files, and names some. The text ends with "run", and `dqlite-ctl import` must follow.
std::string unreplicated_text(const std::vector<UnreplicatedFile>& files);
// True if DQLITE_IMPORT, which is `dqlite-run --import`, counts for the node of `directory`.
bool is_import_ordered(const std::string& directory);

// Remembers that a program wants the file at `path` to stay plain. Best effort.
void note_plain_file(const std::string& path);
// Removes those notes whose files are gone.
void prune_plain_notes(const std::string& directory);

}  // namespace dqlite::vfs
