// Notices a program that uses a plain file where DQLITE_DATABASE was meant to give it a replicated one.
//
// If the mistake is certain, the open is refused. Otherwise the first write to the file is reported: to the event
// log, to standard error under dqlite-run, and in a note in the node's directory, from which the process that runs
// the node makes a warning. Any thread.
#pragma once

#include <string>

#include "codec/base/status.h"

namespace dqlite::vfs {

class DatabaseDirectory;

// Called before a replicated database is opened. If DQLITE_DATABASE names it, the note is removed.
void note_replicated_open(const char* path);

// Refuses to open a plain database while the directory of DQLITE_DATABASE does not exist: the variable has a
// typo, or the process has changed its root.
Status check_plain_open(const char* path, bool is_writable);

// Refuses a connection that may write to the database of DQLITE_DATABASE through the VFS `vfs_name`.
Status check_other_vfs(const char* path, const char* vfs_name);

// Reports that a change of a plain database is refused with `code` (diverging_files.h), and returns that code.
int refuse_plain_change(const std::string& path, int code);

// Reports a write to a plain database, once for each file. Files far from the named database
// count only as long as this process has not opened that.
void report_plain_write(const std::string& file) noexcept;

// Returns the warning for the note in a node's directory; empty if there is none, or if one of the node's databases
// has a table. Reads a file only if none has.
std::string plain_write_warning(DatabaseDirectory& databases);

}  // namespace dqlite::vfs
