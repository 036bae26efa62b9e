// Calls from dqlite-run into a node, through the system's SQLite.
#pragma once

#include <filesystem>
#include <initializer_list>
#include <string>
#include <string_view>

#include "codec/base/status.h"

namespace dqlite::launcher {

// Calls dqlite_start() in the loaded extension. `action` may be empty.
Status start_directory(const std::string& directory, const std::string& action);
// Loads the extension with only the parameters `kept`, because the program's URI may override the others, and the node
// remembers those. It does not remember clients=0. Changes the environment, so it needs a process of its own.
Status load_with_only(const std::string& extension, std::initializer_list<std::string_view> kept);
// Prepares a child process of a launcher to load the extension without the program's settings, and with the functions of
// extension/sql/program_functions.h.
void clear_settings_for_helper();

// True if the name of a file of the node begins with `prefix`. extension/node/README.md lists the files.
bool has_node_file(const std::filesystem::path& directory, std::string_view prefix);
// True if the variable of this parameter names an archive.
bool names_archive(const char* parameter);

}  // namespace dqlite::launcher
