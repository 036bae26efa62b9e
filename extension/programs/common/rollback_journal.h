// Recognizes a plain SQLite file that is not in WAL mode, which is slow if it is stored page by page. Calls block on the disk.
//
// The calling process must not have the file open in SQLite, because the close of a descriptor releases its locks.
#pragma once

#include <string>

namespace dqlite::launcher {

// False if the file is missing, empty or unreadable.
bool has_rollback_journal(const std::string& path);
// Returns the sentence that says what the journal costs, and how to avoid that.
std::string rollback_journal_notice(const std::string& path);

}  // namespace dqlite::launcher
