// The connection of a node's databases to the consensus: the replicator, the terms in which they may write, and the
// committer.
//
// The consensus starts after the databases, since it replays into them. So `replicator` and `committer` exist only after
// `attach`, and connections come after that. Any thread.
#pragma once

#include <memory>

#include "vfs/commit/committer.h"
#include "vfs/commit/replicator.h"
#include "vfs/replica/database_directory.h"
#include "vfs/replica/leadership.h"

namespace dqlite::vfs {

class Replication {
 public:
  explicit Replication(DatabaseDirectory& databases)
      : databases_(databases), leadership_(databases.catalog(), databases.timings()) {}

  void attach(Replicator& replicator) {
    replicator_ = &replicator;
    leadership_.attach(replicator);
    databases_.checks().on_failure([&replicator](const Status& reason) { replicator.fail(reason); });
    committer_ = std::make_unique<Committer>(replicator, leadership_.write_term(), databases_.checks(),
                                             databases_.limits(), databases_.timings());
  }
  [[nodiscard]] bool is_attached() const { return replicator_ != nullptr; }

  [[nodiscard]] Replicator& replicator() { return *replicator_; }
  [[nodiscard]] Leadership& leadership() { return leadership_; }
  [[nodiscard]] Committer& committer() { return *committer_; }

  // Returns kBusy while this node joins a cluster and has not applied its own join yet.
  [[nodiscard]] Status has_state() { return replicator_->check_first_state(); }
  // Also returns kBusy while this database is withheld.
  [[nodiscard]] Status has_state(Database& database) {
    DQLITE_TRY(has_state());
    Status readable = database.readability();
    return readable.code() == Code::kBusy ? readable : Status::ok();
  }

 private:
  DatabaseDirectory& databases_;
  Leadership leadership_;
  Replicator* replicator_ = nullptr;
  std::unique_ptr<Committer> committer_;
};

}  // namespace dqlite::vfs
