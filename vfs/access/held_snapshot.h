// Holds the newest committed state of a database as a connection does, and reads its pages without SQLite. It counts
// as a reader as long as it lives. For a backup in a guest, and for a restore. One thread at a time.
#pragma once

#include <span>
#include <unordered_map>

#include "vfs/access/state_access.h"

namespace dqlite::vfs {

class HeldSnapshot {
 public:
  explicit HeldSnapshot(StateAccess& state) : state_(state), view_(state.begin_read()) {}
  ~HeldSnapshot() { state_.end_read(view_, false); }
  HeldSnapshot(const HeldSnapshot&) = delete;
  HeldSnapshot& operator=(const HeldSnapshot&) = delete;

  [[nodiscard]] const DatabaseView& view() const { return view_; }
  // Reads a page of the state in canonical form. kBusy: the snapshot is lost, as it may be when the host changes.
  Status read(uint32_t page_number, std::span<uint8_t> out);

 private:
  Status find_frames();

  StateAccess& state_;
  DatabaseView view_;
  bool has_frames_ = false;
  std::unordered_map<uint32_t, uint64_t> newest_frames_;  // sequences, by page number
};

}  // namespace dqlite::vfs
