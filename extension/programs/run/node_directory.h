// Checks and creates the directory of the node, which --node-directory moves out of the program's directory. Calls block on the disk.
#pragma once

#include "extension/programs/run/run_options.h"

namespace dqlite::launcher {

// Fails if a start would create a second node, or put a node where it must not be. Changes nothing.
// `is_paged` is true if the database is to be stored page by page.
Status check_node_directory(const Options& options, bool is_paged);
// Creates the directory of a separate node. A launcher then keeps other programs from creating a node beside the database.
Status prepare_node_directory(const Options& options);
// Warns of each directory of --files that belongs to a container's image.
void warn_of_files_without_volume(const Options& options);

}  // namespace dqlite::launcher
