// What a connection keeps for a transaction that reads first and writes later
// (vfs/sqlite/connection_read_first.cc).
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <vector>

namespace dqlite::vfs {

// A transaction that stands apart: it writes on the tip, which has another size or free list than SQLite
// knows.
struct Apart {
  uint32_t page_count = 0;        // of the state that SQLite knows
  uint8_t reserved = 0;           // unused bytes at the end of each page
  std::array<uint8_t, 12> known;  // size and free list in page 1 of that state
  std::array<uint8_t, 12> tip;    // the same bytes at the tip
  // Interior pages of tables whose children have changed since that state. SQLite does not know of that, so
  // it may neither write such a page nor read a child that has other keys by now.
  std::vector<uint32_t> parents;
  std::vector<uint32_t> displaced;
};
// How SQLite gets its pages under the present lock, if not simply by its wal-index.
struct ReadFirst {
  // The state that is shown may be the tip, but SQLite gets a page of it only when that is committed.
  bool only_committed = false;
  // Pages are looked for by number, the newest up to this frame, and not by the frames of the wal-index. 0:
  // by frame.
  uint64_t by_number_until = 0;
  std::optional<Apart> apart;
  // A statement of the transaction may have been refused halfway, here or in another database: nothing of it
  // may be committed.
  bool was_refused = false;
};

}  // namespace dqlite::vfs
