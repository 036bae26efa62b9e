// Replaces a copy that differs from the cluster's by that of another member [A6, B9].
//
// The database is quarantined (Database::quarantine): nobody reads or writes it here, and the applier skips
// its entries, while all other databases continue. Another member exports a state of it
// (vfs/replica/state_export.h). First the hash of every page travels, and then only pages whose hash is
// another one here. They are moved to the file as by a checkpoint.
//
// - The state must hold every entry that was skipped here. Usually more are skipped while pages travel. Then
//   another state is exported, of which little is missing, and at the last attempt the applier waits.
// - The hashes must give the checksum that the log entries carry, and each page must have its hash. So
//   nothing wrong is taken over, whichever member sends it.
//
// Nothing is durable before the file has moved; after a restart the log brings the node to the same point
// again. Used by the repairer, on its thread.
#pragma once

#include <map>
#include <vector>

#include "codec/base/worker.h"
#include "vfs/replica/verification.h"

namespace dqlite::vfs {

class DatabaseSet;

class Resync {
 public:
  struct Options {
    // False if no commit of this node can depend on the copy. Then a leader may replace it, too: the only voter has
    // nobody to hand over to.
    bool was_served = true;
    bool asks_leader = false;  // true if no other member's state will do
  };

  // `is_cancelled`: true when the node is ending.
  Resync(DatabaseSet& databases, Database& database, Options options, Cancel is_cancelled)
      : databases_(databases),
        database_(database),
        options_(options),
        is_cancelled_(std::move(is_cancelled)) {}

  // Ok: the database is served again. kRefused: there is no other member. Other failures may be temporary.
  Status run();

 private:
  [[nodiscard]] uint64_t needed_index() const;
  Status ask_for_export();
  Status find_corrupt();
  Status fetch_missing();
  Status fetch(const std::vector<uint32_t>& page_numbers, FrameList& list);
  [[nodiscard]] bool has(uint32_t page_number, uint64_t hash) const;
  Status install();

  DatabaseSet& databases_;
  Database& database_;
  const Options options_;
  const Cancel is_cancelled_;
  uint64_t export_id_ = 0;
  StateSums sums_;
  // True for each page, by number, that is not in the file as its hash says; empty: not known yet.
  std::vector<bool> corrupt_;
  std::map<uint32_t, PageImage> fetched_;
};

}  // namespace dqlite::vfs
