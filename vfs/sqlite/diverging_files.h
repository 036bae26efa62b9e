// Decides about the plain databases beside the file that DQLITE_DATABASE names, such as a job queue. On a member of a cluster, each
// machine would have its own content in them, so a change is refused. It is allowed in these cases:
//
// - The program runs under --single, and so on one machine at a time.
// - DQLITE_ACCEPT_LOSS names the file, or its URI has vfs=unix.
// - This process has created the file, as a program does that backs itself up.
//
// Paths are absolute and without links. Any thread; calls block on the disk.
#pragma once

#include <string>
#include <vector>

namespace dqlite::vfs {

// True if the file is beside the named one, and its node has imported it. That node need not run in this process.
bool is_imported_beside_named(const std::string& path);

// Called after a plain database was opened. An empty file counts as created by this process.
void note_plain_open(const std::string& path);
// Lets this process change the file. Called for vfs=unix, because the launcher may still pass its journal to the default VFS.
void allow_plain_changes(const std::string& path);

// True if DQLITE_ACCEPT_LOSS names the file, or a directory above it.
bool is_loss_accepted(const std::string& path);
// True if a change of this plain database must be refused.
bool would_diverge(const std::string& path);
// Returns the existing files with tables that this process could write, and for which `would_diverge` is true.
std::vector<std::string> find_diverging_files();

// Returns the cause and the remedy for such a file.
std::string divergence_advice(const std::string& path);

}  // namespace dqlite::vfs
