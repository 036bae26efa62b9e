// The limits of inotify. A holder needs one instance, and one watch for each directory. Any thread.
#pragma once

#include <cstdint>

#include "codec/base/status.h"
#include "extension/programs/common/descriptor.h"

namespace dqlite::launcher::files {

// Returns an instance that does not block.
Result<Descriptor> open_inotify();
// Returns how many watches all processes of this user may have together, or 0 if /proc does not tell.
uint64_t watch_limit();
// Returns the error for a watch that inotify has refused with ENOSPC.
Status watch_limit_reached();

}  // namespace dqlite::launcher::files
