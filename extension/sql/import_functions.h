// The calls with which the two commands order an import (extension/admin/import_commands.h). Both print its progress to
// standard error. Application threads.
#pragma once

#include <string>

#include "extension/admin/admin_command.h"

struct sqlite3;

namespace dqlite::extension {

// dqlite_start(directory, 'import'): imports what the environment selects. Starts the node only if there is such a file.
// A file that cannot be imported is a warning. If the environment has `join`, it then starts the node and waits until that is
// ready, without a time limit. A restarted member of a complete cluster does not wait, so that its program can still read.
Status import_at_start(const std::string& directory);

// dqlite_ctl_import(directory, scope, name): returns {"imported": 2, "problems": ["..."]}.
Result<SqlRows> import_for_ctl(sqlite3* handle, const SqlRow& arguments);

}  // namespace dqlite::extension
