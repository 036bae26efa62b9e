// Decides whether the file of --database is stored page by page (files/README.md), in place of being a database of the node. The node
// is then given the store of --files as its database, so that it leaves that file alone.
#pragma once

#include <string>
#include <vector>

#include "extension/programs/run/check.h"
#include "extension/programs/run/files/session.h"
#include "extension/programs/run/run_options.h"

namespace dqlite::launcher {

files::Paging paging_of(const Options& options, Reach reach);
// The options of a tool are those of its service, whose program has decided.
files::Paging paging_of_tool(const Options& options);
// Returns the lines that say which promise applies, and what a rollback journal costs. Returns none for kOff.
std::vector<std::string> paged_notices(const Options& options, files::Paging paging);
// Warns if the database is stored page by page only because the program needs the build for another C library.
void warn_if_paged_for_c_library(const Options& options, files::Paging paging, const Reachability& found);
// Returns the sentence that names the options for an unreachable program.
std::string paged_advice();
// Fails if the file exists, and this user cannot read and write it. Another machine would then start with an empty one.
Status check_paged_file(const Options& options);

// Returns the database with which the node is to run, and exports it. Without a program, a launcher's earlier list decides.
std::string export_node_database(const Options& options, files::Paging paging);
// Called in the program's process, when the holder has prepared the files. Returns true if the program is to open the plain file.
bool export_program_database(const Options& options, files::Paging paging);

}  // namespace dqlite::launcher
