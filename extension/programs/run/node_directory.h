// Chooses and checks the directory of the node, which --node-directory moves out of the program's directory. Calls block on the disk.
#pragma once

#include <string>

#include "extension/programs/run/run_options.h"

namespace dqlite::launcher {

// Returns the directory that has the node unless --node-directory names another. The keys of --files are relative to it.
std::string database_directory_of(const Options& options);
std::string node_directory_of(const Options& options);
// True if those two differ. Such a node has only stores of --files.
bool has_separate_node(const Options& options);

// Fails if a start would create a second node, or put a node where it must not be. Changes nothing.
// `is_paged` is true if the database is to be stored page by page.
Status check_node_directory(const Options& options, bool is_paged);
// Creates the directory of a separate node. A launcher then keeps other programs from creating a node beside the database.
Status prepare_node_directory(const Options& options);

}  // namespace dqlite::launcher
