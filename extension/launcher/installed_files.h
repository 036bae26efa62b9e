// Finds the libraries that were installed with dqlite-run and dqlite-ctl, and loads the extension into the system's
// SQLite.
#pragma once

#include <string>

#include "codec/base/status.h"

namespace dqlite::launcher {

// Returns the path of a library that is beside this program, as in a build or a wheel, or where `cmake --install`
// puts it.
Result<std::string> find_library(const std::string& name);
// Returns the handle of libsqlite3.so.0 or, if that is missing or too old, of a copy that was installed with this program.
Result<void*> open_system_sqlite();
// Opens that SQLite, loads the library `extension` into it, and returns the handle of dlopen().
Result<void*> load_system_sqlite(const std::string& extension);

}  // namespace dqlite::launcher
