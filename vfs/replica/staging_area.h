// The files in which fetched pages wait for their installation (vfs/replica/staged_copy.h):
//
//   dqlite-node/incoming-<id>    one for each database whose pages differ
//
// Unless writing it fails, such a file outlives an interrupted transfer and a restart, so that the next transfer
// sends no page twice. One transfer at a time may use the files, whether it belongs to a snapshot or to a repair. Any thread.
#pragma once

#include <atomic>
#include <memory>
#include <string>
#include <vector>

#include "vfs/os/files.h"
#include "vfs/os/space_check.h"

namespace dqlite::vfs {

class StagingArea {
 public:
  struct Release {
    void operator()(StagingArea* area) const { area->is_locked_ = false; }
  };
  // Unlike a mutex, this lock may pass from one thread to another.
  using Lock = std::unique_ptr<StagingArea, Release>;

  StagingArea(Files& files, std::string node_directory)
      : files_(files), node_directory_(std::move(node_directory)) {}

  // Returns null if another transfer is running.
  Lock try_lock() { return Lock(is_locked_.exchange(true) ? nullptr : this); }
  // Only the holder of the lock may use the result.
  SpaceCheck& space_check() { return space_check_; }

  [[nodiscard]] std::string path_of(uint64_t database) const;
  // Best effort, because a file that stays only takes space.
  void remove(uint64_t database);
  // Returns the databases that have a file, or none if the directory cannot be read.
  std::vector<uint64_t> list();

 private:
  Files& files_;
  const std::string node_directory_;
  std::atomic<bool> is_locked_{false};
  SpaceCheck space_check_;
};

}  // namespace dqlite::vfs
