// The thread that fetches the pages of a snapshot whose stream has only a header (vfs/replica/snapshot.h). Any thread.
#pragma once

#include <atomic>
#include <map>
#include <memory>
#include <optional>

#include "codec/base/threads/mutex.h"
#include "codec/base/threads/worker.h"
#include "vfs/replica/snapshot_header.h"
#include "vfs/replica/staged_copy.h"
#include "vfs/replica/staging_area.h"

namespace dqlite::vfs {

class Replication;

// By the ID of the database.
using StagedCopies = std::map<uint64_t, StagedCopy>;

// The work for one snapshot. It is cancelled when only the fetcher still refers to it.
struct SnapshotFetch {
  SnapshotFetch(SnapshotHeader fetched, uint64_t sender);

  const SnapshotHeader header;
  const uint64_t member;
  uint64_t total_bytes = 0;             // of all databases in the snapshot
  std::atomic<uint64_t> held_bytes{0};  // the part of them that is known to be here

  // The fields below belong to the fetcher's thread until `has_ended` is set.
  std::atomic<bool> has_ended{false};
  Status outcome;
  StagingArea::Lock staging;
  StagedCopies copies;
};

class SnapshotFetcher {
 public:
  SnapshotFetcher(DatabaseDirectory& databases, StrayFiles& strays, Replication& replication)
      : databases_(databases), strays_(strays), replication_(replication) {}

  // Never waits. An earlier fetch must have been cancelled.
  Result<std::shared_ptr<SnapshotFetch>> begin(SnapshotHeader header, uint64_t member);
  // Schedules `remove_staged_pages` for when no transfer runs. A new fetch cancels the request. Never waits.
  void discard_pages();
  // Cancels the fetch, and waits for the end of the thread.
  void stop() { worker_.join(); }

 private:
  Deadline step();
  Status fetch(SnapshotFetch& work, const Cancel& is_cancelled);

  DatabaseDirectory& databases_;
  StrayFiles& strays_;
  Replication& replication_;
  Mutex mutex_;
  std::weak_ptr<SnapshotFetch> waiting_ DQLITE_GUARDED_BY(mutex_);
  std::atomic<bool> must_discard_{false};
  Deadline paused_until_;  // belongs to the thread
  base::Worker worker_{"dqlite-snapshot", [this] { return step(); }};
};

// Opens the copy into which the pages of `record` are fetched. Returns nothing if this node needs no page of it.
Result<std::optional<StagedCopy>> open_staged_copy(DatabaseDirectory& databases, StrayFiles& strays,
                                                   const CheckpointRecord& record,
                                                   const Cancel& is_cancelled);
// Removes the staged files, except those of quarantined databases, with which a repair continues.
void remove_staged_pages(DatabaseDirectory& databases);

}  // namespace dqlite::vfs
