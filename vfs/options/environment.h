// What the environment says about replicated databases.
//
// DQLITE_DATABASE names a database file, or a directory whose databases are all meant. Such a file is
// replicated when a program opens it by its plain path (vfs/sqlite/default_vfs.h). DQLITE_LISTEN, DQLITE_JOIN
// and others, one for each URI parameter, count where the URI does not have the parameter. They are for the
// node of that directory, or for all nodes if DQLITE_DATABASE is not set. With DQLITE_SUBDIRECTORIES, all databases
// of that node are meant, even if a file is named.
//
// The variables are read when the library is loaded, and not at an open: getenv() is not safe while other
// threads change the environment. Any thread.
#pragma once

#include <filesystem>
#include <string>
#include <string_view>

#include "codec/base/io/database_path.h"
#include "codec/base/status.h"
#include "codec/fence.h"
#include "codec/options/settings.h"

namespace dqlite::vfs {

// Called at each load. The first environment that has DQLITE_DATABASE holds until the process ends. Fails
// where the database that it names would stay a plain file.
Status read_environment();

// True if DQLITE_DATABASE is set.
bool environment_names_databases();
// Returns what it names at present, without links; a directory ends with a slash. Empty if it is not set.
std::filesystem::path named_database();
// Returns the same, but a file stays a file with DQLITE_SUBDIRECTORIES.
std::filesystem::path given_database();
// True if DQLITE_DATABASE names the file `path`. If that file is a link, it is not followed.
bool environment_names(const std::string& path);
// Like locate_database, but DQLITE_SUBDIRECTORIES counts even before the node exists.
base::Path locate_with_environment(const std::string& path);
// Returns all variables DQLITE_* but DQLITE_DATABASE.
codec::Settings environment_variables();
// Returns the variables that count for the node of `directory`.
codec::Settings environment_of(const std::string& directory);
// Returns the fence that this process has for the node of `directory`, if any. dqlite-run --single gives it to its program as
// DQLITE_RUN_FENCE=EPOCH:CLAIM:DIRECTORY/.
codec::Fence fence_of(const std::string& directory);
// Under dqlite-run --files, waits until the changes of files that the program has made are stored. Otherwise returns at once. Called
// before a commit that has the program's fence.
Status await_files(int timeout_ms);
// Returns the words with which a message says where the value of a parameter comes from. dqlite-run passes its options
// as variables, and lists them in DQLITE_RUN_OPTIONS: `--join --failure-domain`.
std::string source_of(std::string_view name, bool is_variable);

}  // namespace dqlite::vfs
