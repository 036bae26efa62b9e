// The COMMIT of all replicated databases of one transaction. What it changed goes into one Raft log entry, so that all
// of it takes effect or nothing does [B14], and COMMIT returns when the cluster has decided about that entry.
//
// This normally happens in COMMIT_PHASETWO, SQLite's last call for a COMMIT. SQLite commits in two phases, and each
// goes through the databases in order, main first. If COMMIT_PHASETWO fails, SQLite rolls the transaction back. That
// comes too late for [V-A3]
//
// - a plain file that comes before this database;
// - a plain file in WAL mode, which phase one has committed already;
// - all files if there is a super-journal, because SQLite then ignores errors of phase two (btree.c, bCleanup). Its
//   commit point is the deletion of this journal. If main is replicated, the deletion goes through this VFS, and the
//   commit happens there.
//
// In the other cases the commit happens in phase one. That is too early for two replicated databases, because the
// first one would be committed before the second one has its frames.
//
// A group exists during one call of SQLite, on its thread.
#pragma once

#include <span>
#include <vector>

#include "vfs/sqlite/fencing.h"
#include "vfs/sqlite/pending_write.h"

namespace dqlite::vfs {

// A function that returns the PendingWrite of a database of the handle, or null if the database is not replicated.
using WriteOf = const PendingWrite* (*)(sqlite3* handle, const char* schema);

// What the plain files that a transaction changes make of an error in COMMIT_PHASETWO.
struct PlainDatabases {
  bool hide_error = false;  // true if SQLite would ignore it, for a super-journal that this VFS does not see
  bool would_stay = false;  // true if one of them would stay committed
};
PlainDatabases plain_databases_written(sqlite3* handle, WriteOf write_of);
// True if a database that the node of `own` does not replicate comes before `own`. That database might stay committed
// after a refusal at COMMIT [P12].
bool follows_foreign_database(sqlite3* handle, WriteOf write_of, const PendingWrite& own);

// The super-journal of the transaction that this thread commits. SQLite has one if several files with rollback journals
// take part. `join` notes that a replicated database of `handle` takes part as well. `take` then returns that handle,
// once, and otherwise null.
void open_super_journal(const char* name);
void join_super_journal(sqlite3* handle);
sqlite3* take_super_journal(const char* name);

class CommitGroup {
 public:
  // `own` belongs to the database that SQLite calls. `all` belong to the connections of `writer`, the handle that commits.
  CommitGroup(PendingWrite& own, std::vector<PendingWrite*> all, const sqlite3* writer, SqliteHandle& handle,
              int timeout_ms, Fencing fencing = {})
      : own_(own),
        all_(std::move(all)),
        writer_(writer),
        handle_(handle),
        timeout_ms_(timeout_ms),
        fencing_(std::move(fencing)) {}

  // True if SQLite has sealed changes in any database of the node.
  [[nodiscard]] bool has_changes() const;
  // Commits these changes, and sets the outcome of every database that the transaction has locked for writing.
  int commit();
  // Ends a write transaction without changes. It needs no entry, but what it read is true only if the read lease or
  // a majority confirms its write lock [A7], and if that state is committed.
  int confirm_leadership();
  // Called at the commit frame if COMMIT_PHASETWO is too late. Commits now if that is possible. Otherwise refuses the
  // transaction if an error would be lost.
  int commit_early(const PlainDatabases& plain);
  // Returns the name that the application has given the transaction, if any.
  [[nodiscard]] TransactionName name() const;

 private:
  [[nodiscard]] NodeAccess& node() const { return *own_.database().node; }
  [[nodiscard]] bool is_member(const PendingWrite* write) const;
  Status prepare(const std::vector<PendingWrite*>& changed);
  void take_planned_failure();
  [[nodiscard]] Status await_proposal() const;
  Status propose(std::span<CommitPart> parts, const TransactionName& named);

  PendingWrite& own_;
  const std::vector<PendingWrite*> all_;
  const sqlite3* const writer_;
  SqliteHandle& handle_;
  const int timeout_ms_;
  const Fencing fencing_;
  const PlannedFailure* planned_failure_ = nullptr;
};

}  // namespace dqlite::vfs
