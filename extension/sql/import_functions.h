// The calls with which the two commands order an import (extension/server/admin/commands.h). Both print its progress to
// standard error. Application threads.
#pragma once

#include <string>

#include "extension/server/admin/admin_command.h"

struct sqlite3;

namespace dqlite::extension {

// dqlite_start(directory, 'import'): imports what the environment selects. Starts the node only if there is such a file.
// A file that cannot be imported is a warning. It then calls await_first_readiness (start_wait.h).
Status import_at_start(const std::string& directory);

// dqlite_run_import(directory, name, imports): returns 1 if that database is a plain file with data, and otherwise 0. With `imports`, it
// imports the file, or fails. Only the import opens the node.
Result<size_t> import_for_launcher(sqlite3*, const std::string& directory, const std::string& name,
                                   bool imports);

// dqlite_ctl_import(directory, scope, file).
Result<admin::Imported> import_for_ctl(const std::string& directory, admin::ImportScope scope,
                                       const std::string& file, const Cancel& is_cancelled);

}  // namespace dqlite::extension
