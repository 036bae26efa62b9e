// The links of a node's cluster (lineage.h), and its standing among the other clusters in the store.
//
// A cluster that has started from the archive is *dormant*, and writes nothing, until it has a transaction or a second
// member. A *rival* is an end that is not the cluster's own branch. A cluster that is no end although it is running makes
// itself one after an hour, which is a fork. Any sooner, each deployment with an overlap would be one.
//
// The writer's thread. The operations that take a store block on it.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "extension/archive/lineage.h"
#include "extension/archive/log_source.h"

namespace dqlite::extension::archive {

class LinkWriter {
 public:
  // The references must outlive the writer. `facts` is kept up to date by the caller.
  LinkWriter(LogSource& source, const LogFacts& facts, const Cancel& is_cancelled)
      : source_(source), facts_(facts), is_cancelled_(is_cancelled), began_at_(source.steady_now()) {}

  // Called when the store or the cluster has changed.
  void forget();
  [[nodiscard]] OwnCluster own() const { return {facts_.cluster, facts_.descent.origin}; }
  // Called with each inspection. `line` is that of the node, if the store has one.
  Status inspect(ObjectStore& objects, const Lineage& lineage, const std::optional<Line>& line);
  // True if a successor or a predecessor may have appeared or gone since the last inspection.
  [[nodiscard]] bool is_inspection_due() const;
  // True if the branch in the store went on after the node's tip. If it differs, the next piece makes it a rival.
  [[nodiscard]] bool may_diverge() const { return may_diverge_; }
  [[nodiscard]] const std::string& warning() const { return warning_; }
  // True if the warning is about a fork that an operator must end.
  [[nodiscard]] bool has_fork() const { return has_fork_; }

  // True if the cluster has started from the archive, and the store does not know that yet.
  [[nodiscard]] bool lacks_origin() const { return facts_.descent.origin && !has_origin_; }
  [[nodiscard]] bool is_dormant() const;
  // True if a base should wait, because it would make an end of a cluster that has only read, and so perhaps a fork.
  [[nodiscard]] bool postpones_base(bool has_base) const;
  // Writes the origin unless the store has it. `first` is an entry of the branch that is about to be written.
  Status write_origin(ObjectStore& objects, raft::EntryId first);

  // True if the cluster has been running for an hour without being an end.
  [[nodiscard]] bool must_make_fork() const;
  // Appends a choice mark to the Raft log, and returns its index. The choice takes effect with the piece of that entry.
  // With `abandons`, it abandons the other histories of the last inspection.
  Result<raft::Index> begin_choice(ObjectStore& objects, bool abandons, UtcTime time);
  // Closes those other histories of the last inspection that the duty of the cluster names.
  Status close_others(ObjectStore& objects, raft::EntryId tip);

 private:
  // A history that no link has closed.
  struct Other {
    Position tip;
    bool may_expire = false;
    std::optional<UtcTime> ended_at{};  // set if it was superseded, and so did not last until the link
  };

  Result<bool> is_displaced(ObjectStore& objects, const Lineage& lineage, const Line& line,
                            const std::vector<const Tip*>& rivals) const;
  [[nodiscard]] std::string overlap_warning(const Lineage& lineage, const Line& line) const;
  Status write(ObjectStore& objects, const Object& link) const;

  LogSource& source_;
  const LogFacts& facts_;
  const Cancel& is_cancelled_;
  const Deadline began_at_;
  Deadline inspected_at_{};
  std::optional<Object> baseless_origin_;  // the link to the parent, while the cluster has no base of its own
  bool has_origin_ = false;
  bool expects_rivals_ = false;
  bool may_diverge_ = false;
  bool has_rivals_ = false;
  std::vector<Other> others_;
  std::optional<Deadline> displaced_since_;
  std::string warning_;
  bool has_fork_ = false;
};

}  // namespace dqlite::extension::archive
