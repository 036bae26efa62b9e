// Keeps the name of a database on a waiting machine while the database is patched or replaced. SQLite finds the placeholder locked, so a
// tool that opens the name meanwhile neither creates an empty database nor uses a side file. One thread; calls block on the disk.
#pragma once

#include "extension/programs/files/tree/directory.h"

namespace dqlite::launcher::files {

// Gives the file at `place` the name `temporary`, and puts a placeholder with the attributes of `entry` at `place`. If the file system cannot
// exchange names, `place` is left without a file.
Status displace_database(const Place& place, const Place& temporary, const Entry& entry);

// Unlocks the placeholders that no other process has open. Called from time to time.
void release_placeholders();

}  // namespace dqlite::launcher::files
