#include "vfs/sqlite/commit_group.h"

#include <algorithm>
#include <string>
#include <utility>

#include "vfs/options/environment.h"
#include "vfs/sqlite/default_vfs.h"
#include "vfs/sqlite/error_codes.h"

namespace dqlite::vfs {
namespace {

struct SuperJournal {
  std::string name;
  sqlite3* handle = nullptr;  // only compared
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

constexpr int kMain = 0;  // positions in a handle's list of databases
constexpr int kTemp = 1;

bool is_file(sqlite3* handle, const char* schema) {
  const char* name = sqlite3_db_filename(handle, schema);
  return name != nullptr && *name != 0;
}

}  // namespace

PlainDatabases plain_databases_written(sqlite3* handle, WriteOf write_of) {
  const PendingWrite* main = write_of(handle, "main");
  const bool is_main_plain = main == nullptr;
  const bool is_main_plain_file = is_main_plain && is_file(handle, "main");
  if (!can_list_databases()) return {is_main_plain_file, is_main_plain};  // assumes the worst
  int journals = 0;
  bool would_stay = false;
  bool is_after_ours = false;
  for (int i = 0; const char* schema = sqlite3_db_name(handle, i); i++) {
    const PendingWrite* ours = i == kMain ? main : nullptr;
    if (i > kTemp) ours = write_of(handle, schema);
    if (ours != nullptr) {
      is_after_ours |= ours->is_write_of(handle);
    } else if (sqlite3_txn_state(handle, schema) == SQLITE_TXN_WRITE) {
      const bool is_in_wal_mode = is_file(handle, schema) && uses_wal(handle, schema);
      journals += is_file(handle, schema) && !is_in_wal_mode ? 1 : 0;
      // A refusal of that file may come in phase one, and an early commit would leave half of the transaction.
      would_stay |= (is_in_wal_mode || !is_after_ours) && !refuses_changes(file_of(handle, schema));
    }
  }
  return {is_main_plain_file && journals > 1, would_stay};
}

bool follows_foreign_database(sqlite3* handle, WriteOf write_of, const PendingWrite& own) {
  if (!can_list_databases()) return write_of(handle, "main") != &own;
  for (int i = 0; const char* schema = sqlite3_db_name(handle, i); i++) {
    const PendingWrite* ours = write_of(handle, schema);
    if (ours == &own) return false;
    const bool is_open = sqlite3_db_filename(handle, schema) != nullptr;  // `temp` is opened on demand
    if (is_open && (ours == nullptr || ours->database().node != own.database().node)) return true;
  }
  return false;
}

void open_super_journal(const char* name) {
  super_journal = {name == nullptr ? "" : name, nullptr};
}

void join_super_journal(sqlite3* handle) {
  if (!super_journal.name.empty()) super_journal.handle = handle;
}

sqlite3* take_super_journal(const char* name) {
  if (super_journal.handle == nullptr || name == nullptr || super_journal.name != name) return nullptr;
  return std::exchange(super_journal, {}).handle;
}

// True for a database of this node that the transaction has locked for writing, and has not committed yet.
bool CommitGroup::is_member(const PendingWrite* write) const {
  return write->is_write_of(writer_) &&
         (write->is_open() || write->phase() == PendingWrite::Phase::kSealed) &&
         !write->is_committed_early() && write->database().node->directory() == node().directory();
}

bool CommitGroup::has_changes() const {
  return std::ranges::any_of(
      all_, [this](const PendingWrite* write) { return is_member(write) && write->is_sealed(); });
}

TransactionName CommitGroup::name() const {
  for (const PendingWrite* write : all_) {
    if (is_member(write) && write->name().name != 0) return write->name();
  }
  return {};
}

int CommitGroup::commit() {
  std::vector<PendingWrite*> changed;
  std::vector<PendingWrite*> unchanged;  // locked for writing, and only read
  for (PendingWrite* write : all_) {
    if (is_member(write)) (write->is_sealed() ? changed : unchanged).push_back(write);
  }
  take_planned_failure();
  std::vector<CommitPart> parts;
  Status status = prepare(changed);
  if (status) {
    parts.reserve(changed.size() + unchanged.size());
    const TransactionName named = name();
    for (PendingWrite* write : changed) parts.push_back(write->take_part());
    // BEGIN IMMEDIATE takes WRITE on all attached databases. The leader checks that the unchanged ones are still as
    // the transaction has read them, because it may have lost their locks. Their next writers need not wait for this commit.
    for (PendingWrite* write : unchanged) parts.push_back(write->part_with({}));
    const AppThreads::Waiting waiting(node().app_threads());
    status = propose(parts, named);
  } else {
    for (PendingWrite* write : changed) write->release_lock();
  }
  const int rc = status ? SQLITE_OK : handle_.fail_commit(status);
  for (size_t i = 0; i < changed.size(); i++) changed[i]->finish(rc, status ? parts[i].after : CommitMark());
  // The entry also proves that this node led when it read these.
  for (PendingWrite* write : unchanged) write->set_outcome(rc);
  return rc;
}

// Returns an error if nothing may be proposed.
Status CommitGroup::prepare(const std::vector<PendingWrite*>& changed) {
  for (const PendingWrite* write : all_) {
    if (is_member(write) && write->database().node != &node())
      return {Code::kNotCommitted,
              "transaction not committed: this process took over the node while the transaction was open; "
              "retry the transaction"};
  }
  // The entry depends only on the databases that it changes. So it could be committed although a proposal that the
  // transaction has read in another database is refused.
  for (const PendingWrite* write : all_) {
    if (!write->view().has_read_lock() || std::ranges::contains(changed, write)) continue;
    if (write->view().wait_until_committed(timeout_ms_)) continue;
    return {Code::kNotCommitted, "transaction not committed: it read changes to " +
                                     write->database().write->name() +
                                     " from an earlier transaction that failed or timed out"};
  }
  for (const PendingWrite* write : changed) DQLITE_TRY(write->verify_frames());
  return await_proposal();
}

// The plan is the handle's, so it is taken from all its databases, whichever of them this transaction changes.
void CommitGroup::take_planned_failure() {
  for (PendingWrite* write : all_) {
    if (const PlannedFailure* planned = write->take_planned_failure()) planned_failure_ = planned;
  }
}

// The last step before any proposal. Waits until the files that the program has written earlier are stored.
Status CommitGroup::await_proposal() const {
  if (planned_failure_ != nullptr && !planned_failure_->commits) return planned_failure_->status();
  return fencing_.of_run.is_set() ? await_files(timeout_ms_) : Status::ok();
}

// Proposes the parts, releases their write locks, and waits for the outcome.
Status CommitGroup::propose(std::span<CommitPart> parts, const TransactionName& named) {
  const CommitTerms terms{
      .timeout_ms = timeout_ms_, .name = named.name, .named_after = named.after, .fences = fencing_.fences()};
  Status status = fencing_.explain(node().commit(parts, terms));
  // A named transaction gets kBusy while leadership is handed over, and only a LeaseClient retries it.
  if (named.name != 0 && status.code() == Code::kBusy) return {Code::kNotCommitted, status.message()};
  return status.is_ok() && planned_failure_ != nullptr ? planned_failure_->status() : status;
}

int CommitGroup::confirm_leadership() {
  CommitPart part = own_.part_with({});
  Status status = own_.is_confirmed() ? Status::ok() : node().commit({&part, 1}, {timeout_ms_});
  if (status && !own_.view().wait_until_committed()) {
    status = {Code::kNotCommitted, "an earlier transaction that it depends on was not committed"};
  }
  if (!status) {
    return handle_.fail(
        codec::kNotCommitted,
        "the transaction made no changes, but its reads may be stale because the leader could not confirm "
        "its leadership: " +
            status.message());
  }

  // INSERT OR IGNORE may have found a row whose own COMMIT is still waiting for the readers.
  StateAccess& state = *own_.database().state;
  const codec::ReadLease* lease = state.read_lease().shared;
  if (lease == nullptr || lease->valid_until.load() == Deadline::max())
    return SQLITE_OK;  // there is no other member

  const CommitMark& base = own_.base().mark;
  const uint64_t index = base.is_proposed() ? state.committed().mark.index : base.index;
  if (lease->released.load() < index) node().await_readers(index);
  return SQLITE_OK;
}

int CommitGroup::commit_early(const PlainDatabases& plain) {
  if (std::ranges::count_if(all_, [this](const PendingWrite* write) { return is_member(write); }) == 1) {
    take_planned_failure();
    if (const Status ready = await_proposal(); !ready.is_ok()) return handle_.fail_commit(ready);

    // `own_` keeps its frames, because SQLite may read some of them again (walRewriteChecksums).
    CommitPart part = own_.part_with(own_.frames());
    const Status status = propose({&part, 1}, own_.name());
    own_.finish_early(status.is_ok(), part.after);
    return status ? SQLITE_OK : handle_.fail_commit(status);
  }
  if (!plain.hide_error) return SQLITE_OK;
  return handle_.fail(
      codec::kNotCommitted,
      "transaction not committed: it writes to several non-replicated databases and several replicated "
      "databases, which cannot be rolled back together; open a replicated database as main, or write to "
      "fewer databases in one transaction");
}

}  // namespace dqlite::vfs
