// What the SQL functions and tables of the archive share: which archive and which database a call means, and how it
// reports progress and errors. They read the store in the calling process, also in a guest. Called on application
// threads, inside a call of SQLite.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "extension/archive/restore_plan.h"
#include "vfs/os/sqlite_api.h"

namespace dqlite::extension {

enum class ArchiveFirst : bool { kNo, kYes };

struct OpenedArchive {
  std::unique_ptr<archive::ObjectStore> objects;
  std::string own_cluster{};  // the id of the connection's cluster, if this is its archive
};

// Opens `location`, which is a value of `archive=`, or else the archive of the connection's node. Refuses clients.
//
// With kYes, the connection's node first archives what it has applied, within the connection's timeout. If that fails,
// the call continues, and dqlite_last_error() has the reason.
Result<OpenedArchive> open_archive(sqlite3* handle, const std::optional<std::string>& location,
                                   const archive::IsCancelled& is_cancelled,
                                   ArchiveFirst first = ArchiveFirst::kYes);

// Returns `given`, or else the name of the connection's main database if that is replicated, or else that of the only
// database at the end of `plan`. The last case reads the pieces of the plan.
Result<std::string> database_to_restore(sqlite3* handle, const std::optional<std::string>& given,
                                        archive::ObjectStore& objects, const archive::RestorePlan& plan,
                                        const archive::IsCancelled& is_cancelled);
// Returns the error for a database that is not among the `names` that exist at `position`.
Status no_such_database(const std::string& name, const std::string& position,
                        const std::vector<std::string>& names);

// Returns a value for ReplayOptions::progress. It calls the SQL function dqlite_progress(done, total), which does
// nothing unless the application has replaced it.
std::function<void(uint64_t, uint64_t)> progress_reporter(sqlite3* handle);

// Returns the SQLite result code for a failure. A damaged archive is no failure of the node or of the database.
inline int archive_error_code(const Status& status) {
  return status.code() == Code::kFull ? SQLITE_FULL : SQLITE_ERROR;
}

}  // namespace dqlite::extension
