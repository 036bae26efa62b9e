// COMMIT: everything that a transaction changed goes into one log entry, and COMMIT returns when the cluster
// has decided about that entry.
//
// This normally happens in COMMIT_PHASETWO, SQLite's last call for a COMMIT. If plain files take part in the
// transaction, it may have to happen earlier, at a point where an error still undoes everything
// (`place_of_commit`).
#include <algorithm>

#include "vfs/sqlite/connection.h"
#include "vfs/sqlite/connection_registry.h"
#include "vfs/sqlite/error_codes.h"
#include "vfs/sqlite/sqlite_vfs.h"

namespace dqlite::vfs {

namespace {

// The super-journal of the transaction that this thread commits. SQLite has one if several files with
// rollback journals take part.
struct SuperJournal {
  std::string name;
  sqlite3* handle = nullptr;  // that commits, once a replicated database takes part; only compared
};
thread_local SuperJournal super_journal;

// True if a plain file is in WAL mode, as its header says (fileformat2.html, section 1.3.3).
bool uses_wal(sqlite3* handle, const char* schema) {
  constexpr sqlite3_int64 kReadVersion = 19;
  constexpr uint8_t kWal = 2;
  sqlite3_file* file = file_of(handle, schema);
  uint8_t version = 0;
  return file != nullptr && file->pMethods != nullptr &&
         file->pMethods->xRead(file, &version, 1, kReadVersion) == SQLITE_OK && version == kWal;
}

}  // namespace

// Commits the changes of all connections in `group` as one log entry, so that all take effect or none [B14].
// `unchanged`: connections that hold WRITE as well, but have written nothing. `precondition`: if it is an error,
// nothing is proposed, and the commit fails with it.
int Connection::commit_group(const std::vector<Connection*>& group, const std::vector<Connection*>& unchanged,
                             const Status& precondition) {
  std::vector<CommitPart> parts;
  Status status = precondition;
  if (status) {
    status = propose_group(group, unchanged, parts);
  } else {
    for (Connection* sibling : group) sibling->lock_.release();
  }
  int rc = status ? SQLITE_OK : handle_.fail_commit(status);
  for (size_t i = 0; i < group.size(); i++)
    group[i]->write_.finish(rc, status ? parts[i].after : CommitMark());
  return rc;
}

// Proposes the changes, passes the write turns on, and waits for the outcome. `parts` begin with those of
// `group`.
Status Connection::propose_group(const std::vector<Connection*>& group,
                                 const std::vector<Connection*>& unchanged, std::vector<CommitPart>& parts) {
  Status status;
  for (Connection* sibling : group) {
    if (status) status = sibling->write_.verify_frames();
  }
  if (!status) {
    for (Connection* sibling : group) sibling->lock_.release();
    return status;
  }
  parts.reserve(group.size() + unchanged.size());
  // Any database may have the name. If this one is unchanged it is in neither list: it has released WRITE.
  TransactionName named = write_.name();
  for (Connection* sibling : group) {
    if (sibling->write_.name().name != 0) named = sibling->write_.name();
    parts.push_back(sibling->write_.take_part());
  }
  // BEGIN IMMEDIATE takes WRITE on all attached databases. The next writer of an unchanged one need not wait
  // for this commit.
  for (Connection* sibling : unchanged) {
    if (sibling->write_.name().name != 0) named = sibling->write_.name();
    parts.push_back(sibling->write_.part_with({}));
  }
  const AppThreads::Waiting waiting(access_.node->app_threads());
  return commit_parts(parts, named);
}

Status Connection::commit_parts(std::span<CommitPart> parts, const TransactionName& named) {
  Status status = access_.node->commit(
      parts, {.timeout_ms = options_.timeout_ms, .name = named.name, .named_after = named.after});
  // A named transaction gets kBusy while leadership is handed over, and only a borrower repeats it.
  if (named.name != 0 && status.code() == Code::kBusy) return {Code::kNotCommitted, status.message()};
  return status;
}

TransactionName Connection::transaction_name() {
  for (const Connection* sibling : writing_connections()) {
    if (sibling->write_.name().name != 0) return sibling->write_.name();
  }
  return {};
}

uint64_t Connection::position() {
  return std::max(write_.committed_index(), access_.state->committed().mark.index);
}

// Answers COMMIT_PHASETWO, which SQLite sends for one database after the other. The first call commits all of
// them, and the others return its outcome.
int Connection::commit_phase_two() {
  access_.node->app_threads().called();
  checkpoint_.follows_commit = true;
  if (!write_.outcome()) commit_transaction();
  return write_.end_phase_two();
}

// Commits all databases of this node that the transaction has locked for writing. `write_.result` of each has
// the outcome.
void Connection::commit_transaction() {
  std::vector<Connection*> group;      // what the transaction changed
  std::vector<Connection*> unchanged;  // what it locked for writing, and only read
  Status precondition;
  for (Connection* sibling : writing_connections()) {
    if (sibling->access_.node != access_.node) {
      precondition = {Code::kNotCommitted,
                      "this process took over the node while the transaction was open: do it again"};
    }
    (sibling->write_.is_sealed() ? group : unchanged).push_back(sibling);
  }
  int rc = SQLITE_OK;
  if (!group.empty()) {
    rc = commit_group(group, unchanged, precondition ? wait_for_what_was_read(group) : precondition);
    // The log entry also proves that this node led when it read these.
    for (Connection* sibling : unchanged) {
      sibling->write_.set_outcome(rc);
    }
  } else if (write_.was_locked() && !write_.is_committed_early()) {
    // A write transaction without changes needs no log entry. But what it read is true only if this node
    // still leads [A7].
    rc = validate_without_changes();
    if (rc == SQLITE_OK) rc = confirm_leadership();
  }
  write_.set_outcome(rc);
}

// Waits until proposals that the transaction has read in other databases are committed. Its log entry stands
// only on the databases that it changes, so it could be committed although such a proposal is refused.
Status Connection::wait_for_what_was_read(const std::vector<Connection*>& group) {
  for (Connection* sibling : ConnectionRegistry::of(handle())) {
    if (!sibling->view_.has_read_lock()) continue;
    if (std::find(group.begin(), group.end(), sibling) != group.end()) continue;
    if (sibling->view_.wait_until_committed()) continue;
    return {Code::kNotCommitted, "what the transaction read of " + sibling->access_.write->name() +
                                     " was not committed, or not in time: so neither was the transaction"};
  }
  return Status::ok();
}

// Returns the connections of this handle and node that hold WRITE or are sealed.
std::vector<Connection*> Connection::writing_connections() {
  std::vector<Connection*> siblings;
  for (Connection* sibling : ConnectionRegistry::of(handle())) {
    if (sibling->access_.node->directory() != access_.node->directory() ||
        sibling->write_.is_committed_early())
      continue;
    if (sibling->write_.is_open() || sibling->write_.phase() == PendingWrite::Phase::kSealed)
      siblings.push_back(sibling);
  }
  return siblings;
}

// Ends a write transaction without changes: a majority has to confirm that this node leads, and what was read
// has to be committed.
int Connection::confirm_leadership() {
  CommitPart part = write_.part_with({});
  Status status = access_.node->commit({&part, 1}, {options_.timeout_ms});
  if (status && view_.snapshot().mark.is_proposed() && !access_.state->wait_committed(deadline())) {
    status = {Code::kNotCommitted, "what it stood on is not committed"};
  }
  if (status) return SQLITE_OK;
  return handle_.fail(
      kNotCommitted,
      "the transaction changed nothing, but the leader could not confirm that it leads, so what was "
      "read may be old: " +
          status.message());
}

// --- beside databases of other VFSes ---

void Connection::super_journal_opened(const char* name) {
  super_journal = {name == nullptr ? "" : name, nullptr};
}

int Connection::super_journal_deleted(const char* name) {
  if (super_journal.handle == nullptr || name == nullptr || super_journal.name != name) return SQLITE_OK;
  sqlite3* handle = super_journal.handle;
  super_journal = {};
  for (Connection* sibling : ConnectionRegistry::of(handle)) {
    if (!sibling->write_.is_open() || sibling->write_.is_committed_early()) continue;
    if (!sibling->write_.outcome()) sibling->commit_transaction();
    if (sibling->write_.outcome() != SQLITE_OK) return *sibling->write_.outcome();
  }
  return SQLITE_OK;
}

// Called when SQLite has written its commit frame, and before it seals the transaction by a change of the
// wal-index header. Commits now if it cannot be done later, or refuses the transaction.
int Connection::commit_early_if_needed() {
  if (!super_journal.name.empty()) super_journal.handle = handle();
  switch (place_of_commit()) {
    case CommitPlace::kPhaseTwo:
      return SQLITE_OK;
    case CommitPlace::kPhaseOne:
      return commit_in_phase_one();
    case CommitPlace::kNone:
      break;
  }
  return handle_.fail(
      kNotCommitted,
      "this transaction writes to several plain files and to several replicated databases, which could "
      "not be undone together: nothing was committed; open a replicated database as main, or write to "
      "fewer at once");
}

// Chooses the moment of the commit, so that an error is never lost and undoes as much as possible [V-A3].
//
// SQLite commits in two phases, and each goes through the databases in order, main first. If COMMIT_PHASETWO
// fails, SQLite rolls the transaction back. That comes too late for
//
// - a plain file that stands before this database;
// - a plain file in WAL mode, which phase one has committed already;
// - all files if there is a super-journal, since SQLite then ignores errors of phase two (btree.c, bCleanup).
//   Its commit point is the deletion of this journal. If main is replicated, the deletion goes through this
//   VFS, and the commit happens there (`super_journal_deleted`).
//
// In the other cases the commit happens in phase one. That is too early for two replicated databases: the
// first one would be committed before the second one has its frames, but both belong into one log entry.
Connection::CommitPlace Connection::place_of_commit() {
  const char* main_name = sqlite3_db_filename(handle(), "main");
  const bool main_is_plain_file =
      main_name != nullptr && *main_name != 0 && connection_of(handle(), "main") == nullptr;
  const PlainDatabases plain = plain_databases_written();
  const bool error_is_ignored = main_is_plain_file && plain.journals > 1;
  if (!error_is_ignored && !plain.would_stay) return CommitPlace::kPhaseTwo;
  if (writing_connections().size() == 1) return CommitPlace::kPhaseOne;
  return error_is_ignored ? CommitPlace::kNone : CommitPlace::kPhaseTwo;
}

// Looks at the transaction's plain files, in SQLite's order.
Connection::PlainDatabases Connection::plain_databases_written() const {
  // Without sqlite3_db_name nobody can list them, so this assumes the worst.
  if (!can_list_databases()) return {.journals = 2, .would_stay = connection_of(handle(), "main") == nullptr};
  PlainDatabases found;
  bool is_after_ours = false;
  for (int i = 0; const char* schema = sqlite3_db_name(handle(), i); i++) {
    if (const Connection* ours = connection_of(handle(), schema)) {
      is_after_ours |= !ours->write_.is_idle();
      continue;
    }
    if (sqlite3_txn_state(handle(), schema) != SQLITE_TXN_WRITE) continue;
    const char* name = sqlite3_db_filename(handle(), schema);
    const bool is_file = name != nullptr && *name != 0;
    const bool is_in_wal_mode = is_file && uses_wal(handle(), schema);
    found.journals += is_file && !is_in_wal_mode ? 1 : 0;
    found.would_stay |= is_in_wal_mode || !is_after_ours;
  }
  return found;
}

// Commits this database while SQLite still writes the last frame. No other replicated database takes part.
int Connection::commit_in_phase_one() {
  // `pending_` keeps the frames, since SQLite may read some of them again (walRewriteChecksums).
  CommitPart part = write_.part_with(write_.frames());
  const Status status = commit_parts({&part, 1}, write_.name());
  write_.finish_early(status.is_ok(), part.after);
  return status ? SQLITE_OK : handle_.fail_commit(status);
}

}  // namespace dqlite::vfs
