// The extension's side of dqlite-preload.so (extension/launcher), which is in the process if dqlite-run started it.
// Without that library, the reports do nothing. Any thread.
#pragma once

#include <string>

#include "vfs/os/sqlite_api.h"

namespace dqlite::vfs {

// Returns the default VFS. If that is the launcher's, which forwards to the extension, returns the one below it.
sqlite3_vfs* application_vfs();

void report_warning_to_launcher(const std::string& message);
void report_failed_open_to_launcher(const std::string& message);

}  // namespace dqlite::vfs
