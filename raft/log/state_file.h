// Term and vote, and where the log begins, in two slots: the files `state-0` and `state-1`.
//
// A save writes and syncs one slot and then the other, so that a torn write leaves a valid slot, and the loss of
// either file forgets no vote. The slot with the higher sequence number counts; older versions write only one
// slot for each save. Each slot is a checked file (raft/log/checked_file.h), as long as the configuration needs.
// A slot is created by a rename. So one that exists and is not valid was torn or has rotted, and is never just
// "not written yet". Used by Log, one thread at a time. A failure other than kFull is final for the log.
//
// Body, little-endian: u64 term, u64 vote, u64 index and u64 term of the last entry before the log's start,
// u64 configuration index, u64 first segment, u64 first batch, u32 length, configuration
// (raft/core/configuration.h).
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "codec/base/status.h"
#include "raft/core/configuration.h"
#include "raft/core/types.h"
#include "raft/log/disk.h"
#include "raft/log/node_files.h"

namespace dqlite::raft {

struct DurableState {
  HardState hard_state;
  LogStart start;
  // The oldest segment that belongs to the log, and the number of its first batch. Older files are left over
  // from a compaction or a reset, and are ignored [B12].
  uint64_t first_segment = 1;
  uint64_t first_batch = 1;
};

// Returns the highest term in a readable slot, or 0. Changes nothing.
Term stored_term(Disk& disk, const std::string& directory);

class StateFile {
 public:
  StateFile(Disk& disk, std::string directory) : disk_(disk), directory_(std::move(directory)) {}

  // Loads the newest valid slot into `current()`, and makes it durable in both slots, since what survived
  // `kill -9` in the page cache is not durable yet [A12]. Returns false if there is no slot: this is a new directory. Returns
  // kCorrupt if no slot is valid: a vote may be forgotten, so the node must not continue under its identity.
  Result<bool> load();
  // Durable on return.
  Status save(const DurableState& state);
  [[nodiscard]] const DurableState& current() const { return current_; }

 private:
  struct Slot {
    std::unique_ptr<File> file;  // null: missing or unreadable
  };
  [[nodiscard]] std::string name(int slot) const { return node_files::kState.name_of_copy(slot); }
  Status open_slot(int slot);
  Status write_slot(int slot, ByteView bytes);
  Status write_older_slot(ByteView body);

  Disk& disk_;
  std::string directory_;
  Slot slots_[2];
  int newest_ = 1;  // the first save goes to slot 0
  uint64_t sequence_ = 0;
  DurableState current_;
};

// Rebuilds the state file from the segments, when both of its slots are lost or unreadable.
//
// Term and vote can then no longer be known. So this is only for a member that leaves its cluster with its
// log (raft/recovery/force_new_cluster.h), and that raises its term above everything in the log before it takes
// part again. The log then begins with the oldest segment from which the sequence has no gap up to the newest
// one. Files that a compaction left over may become part of it again, which does no harm. Calls block; used
// by the thread that opens the node.
//
// Durable on return. Without any segment, the result is the state of an empty log.
Status rebuild_state(Disk& disk, const std::string& directory);

}  // namespace dqlite::raft
