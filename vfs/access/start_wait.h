// The hook with which a statement of a program under `dqlite-run --serve` waits for the first start of its node, instead of
// failing with "database is locked" (extension/sql/start_wait.h). Called on the connection's thread.
#pragma once

#include <functional>

#include "vfs/access/node_access.h"

namespace dqlite::vfs {

struct StartWait {
  // Called before a statement uses a hidden database. `is_hidden` may change `access`, and false ends the wait.
  void (*before_read)(const DatabaseAccess& access, const std::function<bool()>& is_hidden);
  // Called before each request for the write lock.
  void (*before_write)(const DatabaseAccess& access, const Cancel& is_cancelled);
};

// Null in all other programs. Set once, when the library is loaded.
inline const StartWait* start_wait = nullptr;

}  // namespace dqlite::vfs
