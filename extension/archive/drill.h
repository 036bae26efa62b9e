// The drill: a real restore of the newest state of a node's branch, and the deletion that may follow it.
//
// Any thread. It blocks for as long as a restore takes.
#pragma once

#include <string>

#include "extension/archive/listing.h"
#include "extension/archive/store/object_store.h"

namespace dqlite::extension::archive {

struct Drill {
  struct Outcome {
    bool has_failed = false;  // the restore has
    std::string problem;      // also if it was left out, or the deletion has failed
  };

  // Restores, deletes what has expired if that succeeded, and writes the report. Returns an error only if it was
  // cancelled or could not list the store.
  [[nodiscard]] Result<Outcome> run() const;

  ObjectStore& objects;
  raft::ClusterId cluster;
  raft::EntryId tip;
  UtcTime now;
  std::string scratch_directory;
  uint64_t database_bytes;
  const IsCancelled& is_cancelled;

 private:
  [[nodiscard]] Outcome restore_and_delete(const Listing& listing) const;
  Status restore(const Listing& listing) const;
  Status delete_expired(const Listing& listing) const;
};

}  // namespace dqlite::extension::archive
