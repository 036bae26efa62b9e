// Shows what only this machine knows of `dqlite-run --files`: the deleted files that it keeps, and its unprotected paths.
// The target must be local. Its node need not run.
#pragma once

#include <string>

#include "extension/programs/ctl/subcommand.h"
#include "extension/programs/files/tree/directory.h"

namespace dqlite::ctl {

// Opens `dqlite-node`.
Result<launcher::files::Directory> open_node_directory(const Location& location);
Status list_deleted_files(const Invocation& invocation);
Status list_unprotected_paths(const Invocation& invocation, const std::string& lock);
// Summarizes both lists on standard error, unless they are empty.
void print_local_files_notes(const Invocation& invocation, const std::string& lock);

}  // namespace dqlite::ctl
