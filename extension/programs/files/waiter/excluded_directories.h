// Creates the excluded directories that the program had on the last holder. One thread; calls block on the disk.
//
// Only a takeover creates them. Nothing may remove one, so a waiter would collect all that the program has ever had, and could neither
// delete nor replace their parents.
#pragma once

#include "extension/programs/files/store/store.h"
#include "extension/programs/files/tree/tree.h"

namespace dqlite::launcher::files {

// Leaves anything alone that has such a name already. Fails if a directory in which the program may write cannot be created.
Status create_excluded_directories(const Tree& tree, Store& store);

}  // namespace dqlite::launcher::files
