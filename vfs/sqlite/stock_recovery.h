// Completes or undoes what another program left unfinished in a database file, before a node takes the file
// over. SQLite itself does this.
//
// Such a file has a WAL with transactions beside it, as after most programs that were killed, or a rollback
// journal. The whole database is read before anything is written to it: a WAL does not say which file it
// belongs to, and one that was copied there would become a part of another database.
//
// Called within xOpen, or by the host for a guest's xOpen. Except for the last two functions, this process must
// have no lock on the file.
#pragma once

#include <string>

#include "codec/base/status.h"
#include "codec/base/threads/worker.h"

struct sqlite3;

namespace dqlite::vfs {

// True while a function of this file opens a database on this thread, on purpose as a plain file.
bool is_opening_for_recovery();

// True if a WAL or a journal beside the file has content. Does not call SQLite.
Result<bool> needs_recovery(const std::string& path);

// Leaves the file complete, in rollback mode, and without a WAL or a journal. Does nothing if neither has
// content. kBusy: another program has it open. kRefused: it is no whole database, or cannot be written. After
// an error the file and its WAL are as they were.
// `is_cancelled` may interrupt the integrity check, which precedes every change.
Status recover_with_sqlite(const std::string& path, const Cancel& is_cancelled = {});

// Returns kRefused, with what SQLite found, if the database is not whole.
Status check_with_sqlite(const std::string& path);
// Returns the URI with which SQLite reads a file without locks, and without creating a -wal or -shm.
std::string immutable_uri(const std::string& path);
// Checks only the pages, in linear time, and creates no file, for a database that the caller has locked exclusively.
Status check_locked_file(const std::string& path);
// As `check_locked_file`, in the transaction of a connection that the caller has opened. The connection gets substitutes
// for the application's collations and functions, so it may only copy pages afterwards.
Status check_pages(sqlite3* handle);

}  // namespace dqlite::vfs
