// All clusters in a store, and how they descend from each other.
//
// A cluster that starts from the archive writes an *origin*, a link to that state of its parent. A *choice* is a mark in
// the Raft log, with a link to each history that it abandons. The tip of a branch is an *end*, unless a link names its last
// transaction or a later entry. A choice mark counts as a transaction. One end is `latest`, and several are a *fork*.
//
// Clocks decide only between branches of format 1, which have no origin: such a branch is no end if another one began
// after it was last written. Every cluster of format 2 has an origin, even without a parent. With overlap=successor,
// clocks also show that a parent has outlived its child, which makes a fork and discards nothing.
//
// Names tell most of this. Pieces are read only where a branch continues after a link, and for the newest cluster of each line.
// The functions that take a store block on it.
#pragma once

#include <map>
#include <optional>
#include <vector>

#include "codec/base/threads/worker.h"
#include "extension/archive/line.h"
#include "extension/archive/store/object_store.h"

namespace dqlite::extension::archive {

// The tip of a branch.
struct Tip {
  enum class Fate : uint8_t {
    kEnd,
    kContinued,   // another branch has all its transactions
    kAbandoned,   // by a link
    kOverlapped,  // its transactions after the start of a child are discarded by overlap=successor
    kSuperseded,  // by a branch after a gap, or by the rule of format 1
    kVoid,        // its cluster has no base, and either no parent or no transaction
  };

  Branch branch;
  bool is_format_1 = false;
  Fate fate = Fate::kEnd;
  std::optional<Object> link{};  // of those that name the branch, the one with the highest entry
  raft::Index closed_at = 0;     // the entry after which transactions were looked for; 0: none
  size_t discarded = 0;          // the number of transactions that kOverlapped discards
  bool outlives_child = false;   // true if it is an end despite overlap=successor

  [[nodiscard]] Position position() const { return {branch.cluster(), branch.tip()}; }
  // True if no other branch has its last transaction.
  [[nodiscard]] bool is_leaf() const { return fate != Fate::kContinued && fate != Fate::kVoid; }
};

// A cluster that is known to be running. It counts even if it is void.
struct OwnCluster {
  raft::ClusterId cluster{};
  std::optional<Object> origin{};  // is assumed if the store lacks it
};

class Lineage {
 public:
  struct Folder {
    Listing listing;
    std::vector<Tip> tips{};
    std::vector<Object> incoming{};  // the links that name this cluster, and count
    bool is_void = false;
  };
  using Folders = std::map<std::pair<uint64_t, uint64_t>, Folder>;

  static Result<Lineage> read(ObjectStore& objects, const OwnCluster& own, const Cancel& is_cancelled);

  [[nodiscard]] const Folders& folders() const { return folders_; }
  // Returns null if the store has no object of that cluster. The own cluster always has a folder.
  [[nodiscard]] const Folder* find(const raft::ClusterId& cluster) const;
  [[nodiscard]] bool has_assumed_origin() const { return has_assumed_origin_; }
  // Returns the tips in the order in which they were last written.
  [[nodiscard]] std::vector<const Tip*> tips() const;
  [[nodiscard]] std::vector<const Tip*> ends() const;
  // Returns the ends that do not have the entry `own`.
  [[nodiscard]] std::vector<const Tip*> rivals_of(const Position& own) const;
  // Returns the line that ends at `tip`, as far back as the store reaches.
  [[nodiscard]] Line line_to(const Position& tip) const;

 private:
  struct Reader;

  Folder* find_to_change(const raft::ClusterId& cluster);
  void connect_links();
  Status remove_void_clusters(const Reader& reader, const raft::ClusterId& own);
  static Result<bool> is_void(const Reader& reader, const Folder& folder);
  Status follow_links(const Reader& reader);
  [[nodiscard]] UtcTime last_write_of_others(const Tip& tip) const;
  static Status merge_branches(const Reader& reader, Folder& folder);
  void supersede();

  Folders folders_;
  bool has_assumed_origin_ = false;
};

// True if no origin in `listing` is on `branch` or before it.
bool is_format_1(const Listing& listing, const Branch& branch);
// True if `branch` has a transaction after the entry `after`, or has a piece there that cannot be read. Choice marks
// count only with `counts_choices`.
Result<bool> has_transaction(ObjectStore& objects, const Branch& branch, raft::Index after,
                             bool counts_choices, const Cancel& is_cancelled);

}  // namespace dqlite::extension::archive
