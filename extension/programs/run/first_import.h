// `dqlite-run --import`. What cannot be imported is a warning, and stops neither the node nor the program.
#pragma once

#include <string>

#include "codec/base/status.h"

namespace dqlite::launcher {

bool wants_import();
// Keeps the later children of this process from importing again.
void note_import_done();

// Imports in this process, which then runs the node. The extension must be loaded. Does nothing without --import.
void maybe_import(const std::string& database);
// Tells how to continue if `maybe_import` has not returned. Called when the node is told to stop.
void warn_if_importing();
// Imports in a child process before the program starts, because the opens of its workers would time out meanwhile. Fails if a
// signal interrupts the import. Does nothing without --import.
Status maybe_import_first(const std::string& database, const std::string& extension);

}  // namespace dqlite::launcher
