// Lists and clears the files that `dqlite-run --files` has moved aside on this machine. The target must be local. Its node need not run.
#pragma once

#include "extension/programs/ctl/subcommand.h"

namespace dqlite::ctl {

// Carries out `files aside`.
Status list_aside_files(const Invocation& invocation);
// Carries out `files clear-aside`.
Status clear_aside_files(const Invocation& invocation);

}  // namespace dqlite::ctl
