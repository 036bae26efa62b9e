// Calls from dqlite-run into a node, through the system's SQLite. `library` is the result of load_system_sqlite(),
// and `handle` is a connection.
#pragma once

#include <filesystem>
#include <initializer_list>
#include <optional>
#include <string>
#include <string_view>

#include "codec/base/status.h"

namespace dqlite::launcher {

// Returns the first column of the last row, or an empty text. Unset if the statement fails.
std::optional<std::string> run_sql(void* library, void* handle, const std::string& sql);
// Returns true if dqlite_start() succeeds. `action` may be empty.
bool start_directory(void* library, void* handle, const std::string& directory, const std::string& action);
// Calls dqlite_start() with only the parameters `kept`, because the program's URI may override the others, and the node
// remembers those. It does not remember clients=0. Changes the environment, so it needs a process of its own.
Status start_briefly(const std::string& directory, const std::string& extension, const std::string& action,
                     std::initializer_list<std::string_view> kept);
// The two steps of `start_briefly`.
Result<void*> load_with_only(const std::string& extension, std::initializer_list<std::string_view> kept);
Status start_loaded(void* library, const std::string& directory, const std::string& action);

// True if the name of a file of the node begins with `prefix`. extension/node/README.md lists the files.
bool has_node_file(const std::filesystem::path& directory, std::string_view prefix);
// True if the variable of this parameter names an archive.
bool names_archive(const char* parameter);

}  // namespace dqlite::launcher
