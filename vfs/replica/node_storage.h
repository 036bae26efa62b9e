// Owns the databases of one node and the threads that work on all of them. It connects these parts, and starts and stops
// them in order.
//
// Each part gets only the parts that it uses. The classes with a thread are only declared here, so that a change of one
// recompiles only its users.
#pragma once

#include <functional>
#include <memory>
#include <vector>

#include "vfs/replica/database_set.h"
#include "vfs/replica/log_applier.h"
#include "vfs/replica/node_exports.h"

namespace dqlite::vfs {

class Checkpointer;
class Repairer;
class Responder;
class SnapshotFetcher;
class Verifier;

class NodeStorage {
 public:
  // Opens every database, and completes an installation that a crash interrupted. Those whose files are unusable are
  // quarantined, and passed to `recover` before that, which may `reopen` them. Without `recover` the open fails.
  using Recover = std::function<Status(DatabaseSet&, const std::vector<SharedDatabase>& unusable)>;
  static Result<std::unique_ptr<NodeStorage>> open(Files& files, NodePaths paths, const Recover& recover = {},
                                                   const LockTimings& timings = kLockTimings,
                                                   StrayFiles::CompleteWrite complete_write = {});
  ~NodeStorage();

  // Connects the consensus, and starts the checkpointer.
  void attach(Replicator& replicator);
  // Lets other members ask about the copies, and asks them for those that are lost. Called when the consensus is
  // there to stay.
  void begin_reading(Members members = Members::kAlone);
  // Ends the threads that read and repair copies. Called before the consensus is destroyed, which they ask.
  void stop_reading();
  // Leaves the files to another process: waits for the threads that write them, and unlocks them. Called when
  // the consensus has ended. Connections read on as far as they can.
  void release_files();

  // --- the applier thread, in log order ---
  void leadership_gained(uint64_t term);
  void leadership_lost() { replication_.leadership().lose(); }
  void proposal_dropped(uint64_t id, const Status& reason) { replication_.committer().drop(id, reason); }
  void failed(const Status& reason);

  // --- any thread ---
  [[nodiscard]] DatabaseDirectory& databases() { return databases_; }
  [[nodiscard]] Replication& replication() { return replication_; }
  [[nodiscard]] DatabaseSet& database_set() { return set_; }
  [[nodiscard]] Checkpointer& checkpointer() { return *checkpointer_; }
  [[nodiscard]] LogApplier& applier() { return applier_; }
  [[nodiscard]] NodeExports& exports() { return exports_; }
  [[nodiscard]] Repairer& repairer() { return *repairer_; }
  [[nodiscard]] Verifier& verifier() { return *verifier_; }
  [[nodiscard]] Responder& responder() { return *responder_; }
  [[nodiscard]] SnapshotFetcher& snapshot_fetcher() { return *snapshot_fetcher_; }

 private:
  NodeStorage(Files& files, NodePaths paths, const LockTimings& timings);

  void watch(Database& database);

  DatabaseDirectory databases_;
  Replication replication_{databases_};
  DatabaseSet set_;
  std::unique_ptr<Checkpointer> checkpointer_;  // null before `attach`
  LogApplier applier_{set_, replication_};
  NodeExports exports_{databases_, replication_, applier_};
  // Last members: their threads use the members above, and each other, so the destructor first calls `stop_reading`.
  std::unique_ptr<Repairer> repairer_;
  std::unique_ptr<Verifier> verifier_;
  std::unique_ptr<Responder> responder_;
  std::unique_ptr<SnapshotFetcher> snapshot_fetcher_;
};

}  // namespace dqlite::vfs
