// The extension's side of dqlite-preload.so (extension/programs/run), which is in the process if dqlite-run started it.
// Without that library, the reports do nothing. Any thread.
#pragma once

#include <cstdint>
#include <string>

#include "codec/base/status.h"
#include "vfs/os/sqlite_api.h"

namespace dqlite::vfs {

// Returns the default VFS. If that is the launcher's, which forwards to the extension, returns the VFS for plain files:
// the launcher's copy of a cipher VFS, or otherwise "unix".
sqlite3_vfs* application_vfs();

// Called once, when the extension is loaded.
void report_load_to_launcher();

// The launcher may load a copy of the extension into each SQLite of the process, but only one copy may use nodes. Called
// before a node is opened. kRefused: another copy has called this first.
Status claim_replication();
// Undoes one successful claim, after an open that has left no node in this process.
void release_replication();
// True if another copy has claimed replication.
bool is_replication_claimed_elsewhere();

// True if dqlite-run has started this process, so that the reports are printed.
bool has_launcher();
// True if the launcher's library has seen this process create the file, or empty it.
bool launcher_saw_creation(const std::string& path, uint64_t inode);
void report_warning_to_launcher(const std::string& message);
// Omits a message that repeats the previous one.
void report_progress_to_launcher(const std::string& message);
void report_failed_open_to_launcher(const std::string& message);

}  // namespace dqlite::vfs
