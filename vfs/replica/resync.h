// Replaces a copy that differs from the cluster's by that of another member [A6, B9].
//
// The database is quarantined (Database::quarantine): nobody reads or writes it here, and the applier skips
// its entries, while all other databases continue. Another member exports a state of it, whose differing pages
// are fetched (vfs/replica/page_transfer.h) and installed.
//
// The state must hold every entry that was skipped here. Usually more are skipped while pages travel. Then another
// state is exported, of which little is missing, and at the last attempt the applier waits.
//
// After a restart the Raft log brings the node to the same point again. Used by the repairer, on its thread.
#pragma once

#include <optional>

#include "vfs/replica/database_set.h"
#include "vfs/replica/page_transfer.h"

namespace dqlite::vfs {

class Resync {
 public:
  struct Options {
    // False if no commit of this node can depend on the copy. Then a leader may replace it, too: the only voter has
    // nobody to hand over to.
    bool was_served = true;
    bool asks_leader = false;  // true if no other member's state will do
  };

  Resync(DatabaseSet& set, Replication& replication, Database& database, Options options,
         PageTransfer::Observer observer)
      : set_(set),
        replication_(replication),
        database_(database),
        options_(options),
        observer_(std::move(observer)) {}

  // Ok: the database is served again. kRefused: there is no other member. Other failures may be temporary.
  Status run();

 private:
  struct Offer {
    uint64_t member = 0;
    ExportedState exported{};
  };

  [[nodiscard]] uint64_t needed_index() const;
  Result<Offer> find_offer();
  Result<Offer> ask_for_export(uint64_t member);
  Status check_page_size(const CheckpointRecord& state);
  Status fetch(const Offer& offer);
  Status install();

  DatabaseSet& set_;
  DatabaseDirectory& databases_ = set_.directory();
  Replication& replication_;
  Database& database_;
  const Options options_;
  const PageTransfer::Observer observer_;
  const Cancel is_cancelled_{[this] { return observer_(std::nullopt); }};
  std::optional<StagedCopy> copy_;
  PageTransfer transfer_{databases_, replication_.replicator(), observer_};
};

}  // namespace dqlite::vfs
