// The drill reads all that a restore of the newest state of a node's line needs, and then deletes what has expired.
//
// It writes nothing to the disk. The pages of the base must add up to its checksums, and each transaction must continue
// the checksum of the one before.
#pragma once

#include <future>
#include <memory>
#include <string>
#include <vector>

#include "codec/base/threads/worker.h"
#include "extension/archive/lineage.h"

namespace dqlite::extension::archive {

struct Drill {
  struct Outcome {
    bool has_failed = false;  // the restore has
    std::string problem;      // also if it was skipped, or the deletion has failed
  };

  // Restores, deletes what has expired if that succeeded, and writes the report, on a thread of the lowest priority. An
  // error says that the drill was interrupted by the store, and is to be repeated.
  [[nodiscard]] std::future<Result<Outcome>> start() const;

  std::shared_ptr<ObjectStore> objects;
  OwnCluster own;
  raft::EntryId tip;
  UtcTime now;
  bool is_last_attempt = false;  // an interruption is then reported as the outcome
  bool follows_start = false;    // it only deletes what the cluster's start from the archive has left
  Cancel is_cancelled;

 private:
  [[nodiscard]] Result<Outcome> run() const;
  [[nodiscard]] Result<Outcome> restore_and_delete(const Lineage& lineage) const;
  [[nodiscard]] Outcome delete_expired(const Lineage& lineage, size_t most_bases) const;
};

// Reads the newest base of `line` and the pieces after it, as the drill does. kRefused: a database is missing.
Status verify_line(ObjectStore& objects, Line line, const Cancel& is_cancelled,
                   std::function<void(uint64_t done, uint64_t total)> progress = {});

}  // namespace dqlite::extension::archive
