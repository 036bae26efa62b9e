// The drill: a real restore of the newest state of a node's branch, and the deletion that may follow it.
#pragma once

#include <future>
#include <memory>
#include <string>

#include "codec/base/worker.h"
#include "extension/archive/listing.h"
#include "extension/archive/store/object_store.h"

namespace dqlite::extension::archive {

struct Drill {
  struct Outcome {
    bool has_failed = false;  // the restore has
    std::string problem;      // also if it was skipped, or the deletion has failed
  };

  // Restores, deletes what has expired if that succeeded, and writes the report, on a thread of the lowest priority. An
  // error says that the drill was interrupted, by the store or the disk, and is to be repeated.
  [[nodiscard]] std::future<Result<Outcome>> start() const;

  std::shared_ptr<ObjectStore> objects;
  raft::ClusterId cluster;
  raft::EntryId tip;
  UtcTime now;
  std::string scratch_directory;
  uint64_t database_bytes = 0;
  bool is_last_attempt = false;  // an interruption is then reported as the outcome
  Cancel is_cancelled;

 private:
  [[nodiscard]] Result<Outcome> run() const;
  [[nodiscard]] Result<Outcome> restore_and_delete(const Listing& listing) const;
  // Returns the databases that the base lacks.
  Result<std::vector<std::string>> restore(const Listing& listing) const;
  Status delete_expired(const Listing& listing) const;
};

}  // namespace dqlite::extension::archive
