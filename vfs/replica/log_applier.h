// Applies committed log entries to the databases of a node, and knows how far it has come.
//
// An entry that does not fit this node's copy of a database quarantines that database, and an entry of an unknown
// database has it fetched. `apply` fails, and with it the node, only for an entry of an unknown format, a failing disk,
// a lost node directory or a broken invariant.
#pragma once

#include <atomic>
#include <map>
#include <optional>
#include <string>

#include "codec/command.h"
#include "vfs/commit/outcomes.h"
#include "vfs/commit/transaction_stage.h"
#include "vfs/replica/replication.h"

namespace dqlite::vfs {

class Checkpointer;
class DatabaseSet;
class Repairer;

class LogApplier {
 public:
  LogApplier(DatabaseSet& set, Replication& replication);
  // Called before the first `apply`.
  void attach(Checkpointer& checkpointer, Repairer& repairer) {
    checkpointer_ = &checkpointer;
    repairer_ = &repairer;
  }

  // --- the applier thread, in log order ---
  Status apply(uint64_t index, uint64_t term, ByteView payload, std::optional<uint64_t> own_proposal);
  void applied(uint64_t index, uint64_t term);  // any entry, also those without a command
  // Called when a snapshot is installed. The log continues after `last`, which is before the first fragment of
  // any open set.
  void installed(LogPoint last);
  // Called before a snapshot changes the first database.
  void installing(LogPoint last) { newest_snapshot_ = last.index; }

  // --- any thread ---
  [[nodiscard]] Outcomes& outcomes() { return outcomes_; }
  [[nodiscard]] LogPoint applied_point();
  // Returns the applied index, also before the first entry since the start, when only the consensus knows it.
  [[nodiscard]] uint64_t known_applied_index();
  // Returns the index of the last successful `apply`. Unlike the applied point, it changes under
  // DatabaseDirectory::applying.
  [[nodiscard]] uint64_t newest_command() const { return newest_command_; }
  // Returns the index of the last `apply` that has begun. Its COMMIT may return before the entry counts as applied.
  [[nodiscard]] uint64_t begun_command() const { return begun_command_; }
  // Returns the index of the last `installing`. Until that entry is applied, the node may have a mix of two states.
  [[nodiscard]] uint64_t newest_snapshot() const { return newest_snapshot_; }
  // The applied point, but never within a transaction whose fragments are still arriving: whoever has the
  // effects up to here needs the log from here on [A3].
  [[nodiscard]] LogPoint transaction_boundary();
  // The newest entry whose effects on every database are in the files.
  LogPoint durable_point();
  // Says why the applier waits; empty if it does not.
  [[nodiscard]] std::string apply_waits_for() const { return stage_.waiting_for(); }
  // Transactions of any node that have taken effect here since the start.
  [[nodiscard]] uint64_t applied_transactions() const;
  // Bytes of the entries that were applied since the start.
  [[nodiscard]] uint64_t applied_bytes() const { return applied_bytes_; }
  // Bytes of the pages of transactions whose fragments are still arriving.
  [[nodiscard]] uint64_t staged_bytes() const { return stage_.size_bytes(); }

 private:
  struct Entry : LogPoint {
    bool is_own = false;  // true if this process has proposed it
  };

  Status apply_payload(uint64_t index, uint64_t term, ByteView payload, std::optional<uint64_t> own_proposal);
  Status apply_command(Entry entry, const codec::CreateDatabase& command);
  Status apply_command(Entry entry, const codec::DropDatabase& command);
  Status apply_command(Entry entry, const codec::Transaction& command);
  Status apply_command(Entry entry, const codec::TransactionFragment& command);
  Status apply_command(Entry entry, const codec::DropMark& command);
  Status apply_command(Entry entry, const codec::Checkpoint& command);
  Status apply_command(Entry entry, const codec::TransactionAbort& command);
  Status apply_command(Entry entry, const codec::Preface& command);
  Status apply_command(Entry entry, const codec::NameFence& command);
  Status apply_command(Entry entry, const codec::AbortRecord& command);
  // Only the archive reads these two.
  static Status apply_command(Entry, const codec::TimeMark&) { return Status::ok(); }
  static Status apply_command(Entry, const codec::ChoiceMark&) { return Status::ok(); }
  Status rebuild_if_lost(const CheckpointRecord& first);
  void skip_unlisted(uint64_t id, uint64_t index);
  Result<DecodedChange> decode(Database& database, const codec::Transaction& command,
                               const codec::DatabaseChange& change, LogPoint entry);
  void enter_term(uint64_t term);
  void frames_published();
  void end_sets(const codec::Transaction& command);

  DatabaseSet& set_;
  DatabaseDirectory& databases_;
  Catalog& catalog_;
  Replication& replication_;
  Leadership& leadership_;
  Checkpointer* checkpointer_ = nullptr;
  Repairer* repairer_ = nullptr;
  TransactionStage stage_;
  Outcomes outcomes_;
  std::map<uint64_t, std::string> void_creates_;  // CREATE entries whose name was taken
  std::atomic<uint64_t> others_transactions_{0};
  std::atomic<uint64_t> applied_bytes_{0};
  std::atomic<uint64_t> begun_command_{0};
  std::atomic<uint64_t> newest_command_{0};
  std::atomic<uint64_t> newest_snapshot_{0};
  Mutex mutex_;
  LogPoint applied_ DQLITE_GUARDED_BY(mutex_);
};

}  // namespace dqlite::vfs
