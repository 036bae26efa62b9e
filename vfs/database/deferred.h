// What a connection keeps for a transaction that reads first and writes later
// (vfs/sqlite/connection_deferred.cc).
#pragma once

#include <cstdint>

namespace dqlite::vfs {

// How SQLite gets its pages under the present lock, if not simply by its wal-index.
struct Deferred {
  // The state that is shown may be the tip, but SQLite gets a page of it only when that is committed.
  bool only_committed = false;
  // Pages are looked for by number, the newest up to this frame, and not by the frames of the wal-index. 0:
  // by frame.
  uint64_t by_number_until = 0;
  bool has_conflict = false;  // a write on this snapshot was refused for a conflict
};

}  // namespace dqlite::vfs
