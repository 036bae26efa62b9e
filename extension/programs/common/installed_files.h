// Finds the libraries that were installed with dqlite-run and dqlite-ctl, and loads the extension into the system's
// SQLite.
#pragma once

#include <string>

#include "codec/base/status.h"
#include "codec/fence.h"

namespace dqlite::launcher {

// Returns the path of a library that is beside this program, as in a build or a wheel, or where `cmake --install`
// puts it.
Result<std::string> find_library(const std::string& name);
// Returns the handle of libsqlite3.so.0 or, if that is missing or too old, of a copy that was installed with this program.
Result<void*> open_system_sqlite();
// Opens that SQLite, and loads the library `extension` into it.
Status load_system_sqlite(const std::string& extension);
// Returns the URI of a file, to which `?` and parameters may be appended.
std::string file_uri(const std::string& path);
// Gives this process and its children the fence of a run under --single. Must precede the loading of the extension.
void export_fence(const std::string& directory, const codec::Fence& fence);

}  // namespace dqlite::launcher
