// The hooks with which a statement waits for the start of its node, instead of failing (extension/sql/start_wait.h). They are
// set once, when the library is loaded, and called on the connection's thread.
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

// Null unless the program runs under `dqlite-run --serve`.
inline const StartWait* start_wait = nullptr;

// Calls `waits` until it returns false. The extension's version also returns when a signal is meant to end the program, and does not
// call `waits` after such a signal.
inline void (*wait_interruptibly)(const std::function<bool()>& waits) =
    [](const std::function<bool()>& waits) {
      while (waits()) {
      }
    };

}  // namespace dqlite::vfs
