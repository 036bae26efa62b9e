// The objects of one cluster, and the branches that they form.
//
// An index and a term identify an entry and all entries before it. Node directories that were all restored from copies use indexes
// again, so the pieces form a tree. A gap or a missing piece splits it into several. A branch is found by walking back
// from an entry through the pieces that hold its predecessors. Pieces may overlap.
//
// The functions that take a store block on it. The rest are pure functions of names.
#pragma once

#include <optional>
#include <vector>

#include "codec/base/threads/worker.h"
#include "extension/archive/format.h"
#include "extension/archive/store/store.h"

namespace dqlite::extension::archive {

struct Listing {
  raft::ClusterId cluster;
  std::vector<Object> pieces{};
  std::vector<Object> heads{};
  std::vector<Object> parts{};
  std::vector<Object> drills{};
  std::vector<Object> links{};

  void add(const Object& object);
  // Returns the size of a base in the store, with all its parts.
  [[nodiscard]] uint64_t base_bytes(const Object& head) const;
  // Returns null if there is no report.
  [[nodiscard]] const Object* newest_drill() const;
  // Returns the link to the state from which the cluster has started; null if it has not started from the archive.
  [[nodiscard]] const Object* parent() const;
};

// Returns the clusters in the order of their IDs. Objects with foreign names are ignored.
Result<std::vector<Listing>> list_clusters(Store& store, const Cancel& is_cancelled);
// True if the store has a head, or a cluster that has started from one. Ends the listing at the first of these.
Result<bool> has_any_base(Store& store, const Cancel& is_cancelled);
// Lists only the pieces that end after the entry `after`.
Result<Listing> list_pieces(Store& store, const raft::ClusterId& cluster, raft::Index after,
                            const Cancel& is_cancelled);

// The consecutive entries that lead to one entry, as far back as the pieces reach.
class Branch {
 public:
  Branch(const Listing& listing, raft::EntryId tip);

  [[nodiscard]] const raft::ClusterId& cluster() const { return cluster_; }
  [[nodiscard]] raft::EntryId tip() const { return steps_.back(); }
  // The entry before the first one that the pieces hold.
  [[nodiscard]] raft::EntryId start() const { return steps_.front(); }
  // Returns the entry of this index, from the start to the tip.
  [[nodiscard]] std::optional<raft::EntryId> entry_at(raft::Index index) const;
  [[nodiscard]] bool contains(raft::EntryId entry) const { return entry_at(entry.index) == entry; }
  // Returns the last entry that both branches have, if there is one.
  [[nodiscard]] std::optional<raft::Index> last_shared(const Branch& other) const;
  // Returns the last entry of `piece` that is on this branch. A piece may continue beyond a fork.
  [[nodiscard]] raft::Index last_in(const Object& piece) const;

  // The pieces with an entry of this branch, ascending by their first entry.
  [[nodiscard]] const std::vector<Object>& pieces() const { return pieces_; }
  // The bases from which the tip can be reached, ascending by their last entry and then by time.
  [[nodiscard]] const std::vector<Object>& heads() const { return heads_; }
  // The time of the oldest base; without one, that of the oldest piece.
  [[nodiscard]] UtcTime first_time() const { return first_time_; }
  // The time up to which it has all transactions. A later base does not count, because it holds an earlier checkpoint.
  [[nodiscard]] UtcTime last_time() const { return last_time_; }

 private:
  void walk_back(const Listing& listing, raft::EntryId tip);

  raft::ClusterId cluster_;
  std::vector<raft::EntryId> steps_;  // the start, and then the last entry of each term
  std::vector<Object> pieces_;
  std::vector<Object> heads_;
  UtcTime first_time_ = UtcTime::max();
  UtcTime last_time_;
};

// Returns the branches that no other one continues, with the highest tip first. kCorrupt: there are more than any
// cluster produces.
Result<std::vector<Branch>> find_branches(const Listing& listing);

}  // namespace dqlite::extension::archive
