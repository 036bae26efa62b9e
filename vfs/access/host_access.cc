#include "vfs/access/host_access.h"

#include <algorithm>
#include <new>

#include "codec/base/log/log_queue.h"
#include "codec/command.h"
#include "vfs/access/database_identity.h"
#include "vfs/access/local_snapshot.h"
#include "vfs/access/remote_commit.h"
#include "vfs/database/dropped_error.h"
#include "vfs/replica/checkpointer.h"

namespace dqlite::vfs {
namespace {

constexpr int kMostDoublings = 4;
constexpr uint64_t kOtherEntries = 64;

HostWriter& writer_of(const CommitPart& part) {
  return static_cast<HostWriter&>(*part.access);
}

Database& database_of(const CommitPart& part) {
  return writer_of(part).database();
}

bool has_changes(const CommitPart& part) {
  return !part.change.frames.empty();
}

void note_unapplied(const std::string& database) {
  try {
    base::queue_log(
        "a transaction on " + database +
        " was committed, but was not applied on this node within the commit timeout; reads on this node "
        "will not see it until it is applied");
  } catch (const std::bad_alloc&) {
    // A committed transaction must not become an error [G47].
  }
}

}  // namespace

Result<WriteGrant> HostWriter::request_grant(Deadline deadline, int timeout_ms, Need need) {
  if (is_dropped()) return dropped_error(name());
  if (replication_.committer().has_overdue(database_) && !database_.wait_drained(deadline))
    return awaits_majority();
  const uint64_t term = replication_.leadership().write_term();
  if (term == 0) return request_lease(deadline, timeout_ms, need);
  cancel_lease();

  // A transfer releases the write locks before the applier thread has ended the term. A transaction of that term would fail.
  Leadership& leadership = replication_.leadership();
  if (!leadership.await_leader(deadline) || leadership.write_term() != term)
    return Status::unexplained(Code::kTimeout);
  return WriteGrant{term};
}

void HostWriter::cancel_lease() {
  if (has_requested_ && has_requested_.exchange(false)) lease_client_->cancel(*this);
}

Result<WriteGrant> HostWriter::request_lease(Deadline deadline, int timeout_ms, Need need) {
  if (lease_client_ == nullptr || replication_.replicator().node_state() != NodeState::kFollower)
    return Status::unexplained(Code::kTimeout);
  // The leader would commit, but whoever replaced the file here expects the rows to go into that one.
  if (FileWatcher& watcher = database_.file_watcher(); watcher.check().code() == Code::kRefused) {
    if (const Status placed = watcher.lasting_error(); !placed)
      return Status(Code::kNotLeader, placed.message());
  }
  const auto behind = [this] {
    return Status(Code::kTimeout, "cannot write yet: this node is still catching up with the leader on " +
                                      name() + "; if this persists, check the warning in dqlite_status");
  };
  if (need != Need::kLock && !database_.wait_published(lacked_, deadline)) return behind();
  has_requested_ = true;
  std::shared_ptr<Lease> lease = lease_client_->pending_lease(*this, timeout_ms);
  DQLITE_TRY_VALUE(const sharing::Grant granted, await_as_follower(*lease, deadline));
  const Deadline given_up =
      lease->granted_at() + databases_.timings().catch_up * (1 << std::min<int>(misses_, kMostDoublings));
  deadline = std::max(deadline, lease->asked_at() + databases_.timings().first_reply);
  if (need == Need::kLock || catch_up(*lease, granted.newest, std::min(deadline, given_up))) {
    misses_ = 0;
    return WriteGrant{granted.term, std::move(lease)};
  }
  if (Clock::now() >= given_up) {
    lacked_ = granted.newest;
    misses_++;
    lease_client_->cancel(*this);
  }
  return behind();
}

// Brings the tip to the leader's, and begins the round of the writers that are waiting now.
bool HostWriter::catch_up(Lease& lease, uint64_t newest, Deadline deadline) {
  const std::shared_ptr<const sharing::Grant> grant = lease.unadopted_tip();
  if (!wait_applied(newest, deadline)) return false;
  if (grant == nullptr) return true;
  const size_t writers = 1 + write_lock().queue_size().waiting;
  // Writers wait for the entries of this round, two for each proposal, among which may be some of other databases.
  expect_entry(grant->applied + 2 * (grant->proposals.size() + writers) + kOtherEntries);
  if (!follower_tip_.adopt(*grant, deadline)) return false;
  lease.begin_round(*grant, writers);
  return true;
}

// Returns when this node is elected, because retried COMMITs then need the write lock that the caller holds.
Result<sharing::Grant> HostWriter::await_as_follower(Lease& lease, Deadline deadline) {
  for (;;) {
    Result<sharing::Grant> granted =
        lease.await(std::min(deadline, Clock::now() + databases_.timings().leader_check));
    if (granted.status().code() != Code::kTimeout || Clock::now() >= deadline ||
        replication_.leadership().write_term() != 0)
      return granted;
  }
}

void HostWriter::expect_entry(uint64_t index) {
  try {
    replication_.replicator().expect_entry(index);
  } catch (const std::bad_alloc&) {
    // The entry is applied a moment later. A committed transaction must not become an error [G47].
  }
}

bool HostWriter::wait_applied(uint64_t index, Deadline deadline) {
  if (database_.committed().mark.index >= index) return true;
  expect_entry(index);
  return database_.wait_published(index, deadline);
}

void HostWriter::claim(const WriteGrant& grant) {
  if (grant.lease != nullptr) lease_client_->claim(grant.lease);
}

void HostWriter::release(WriteLock::Owner owner) {
  write_lock().release(owner);
  if (has_requested_) lease_client_->maintain(*this);
}

// Reads the ID last, so that a database without one has had none at `applied`.
void HostWriter::identify(sharing::Acquire& request) {
  request.database = name();
  request.applied = applier_.applied_point().index;
  request.last_drop = databases_.catalog().last_drop().index;
  request.database_id = id_to_send(id());
}

Result<uint64_t> HostWriter::outcome_after_drop(uint64_t name, uint64_t sent_after, Deadline deadline) {
  return find_outcome_after_drop(databases_, applier_, id(), name, sent_after, deadline);
}

void HostAccess::lease_from(Dialer& leader, Clock::duration idle) {
  lease_client_ = std::make_unique<LeaseClient>(leader, timings(), checks(), timings().leader_check, idle);
}

std::shared_ptr<HostWriter> HostAccess::writer(Database& database) {
  MutexLock lock(mutex_);
  if (std::shared_ptr<HostWriter> known = writers_.find(&database)) return known;
  auto created =
      std::make_shared<HostWriter>(databases_, replication_, storage_.applier(), database, lease_client_);
  writers_.set(&database, created);
  return created;
}

std::shared_ptr<WriteAccess> HostAccess::find_writer(const WriteAccess* address) {
  MutexLock lock(mutex_);
  return writers_.find_address(address);
}

Result<DatabaseAccess> HostAccess::access_id(const std::string& name, uint64_t id, int timeout_ms) {
  DatabaseSet& set = storage_.database_set();
  DQLITE_TRY_VALUE(const SharedDatabase database,
                   id != 0 ? find_database(databases_, name, id) : set.open_database(name, false));
  const std::shared_ptr<HostWriter> shared = writer(*database);
  auto snapshot = std::make_unique<LocalSnapshot>(replication_, set.withheld(), storage_.verifier(),
                                                  *database, timeout_ms, shared);
  return DatabaseAccess{this, std::move(snapshot), shared.get()};
}

FrameList HostAccess::frame_list() {
  return {databases_.files(), databases_.paths().node_directory, databases_.limits().memory_bytes};
}

// Even the only member of a cluster has no lease from now on, because another process may continue the node.
void HostAccess::note_release() {
  is_released_ = true;
  if (codec::ReadLease* lease = replication_.replicator().read_lease()) lease->valid_until.store({});
}

void HostAccess::expect_guests() {
  expects_guests_until_ = Clock::now() + timings().grace_for_guests;
}

bool HostAccess::can_lease(NodeState node_state) const {
  return lease_client_ != nullptr && node_state == NodeState::kFollower;
}

bool HostAccess::can_write(bool may_lease) {
  return leads_here() || (may_lease && can_lease(replication_.replicator().node_state()));
}

// A leader's grace period begins with its term, and a follower's with its first writer.
bool HostAccess::is_writable(bool may_lease) {
  if (!can_write(may_lease)) return false;
  if (const Deadline until = expects_guests_until_; until != Deadline::min()) {
    if (!leads_here() && Clock::now() < until) replication_.leadership().failover_grace().begin(Clock::now());
    expects_guests_until_ = Deadline::min();
  }
  return !replication_.leadership().failover_grace().lasts(Clock::now());
}

Status HostAccess::become_writable(bool may_lease, int timeout_ms, const BusyHandler& busy_handler,
                                   const Cancel& is_cancelled) {
  const std::chrono::milliseconds timeout(timeout_ms);
  const Deadline begin = Clock::now();
  if (replication_.replicator().node_state() == NodeState::kNew) {
    Status status = replication_.replicator().bootstrap(begin + timeout);
    // kNotLeader: another cluster misses a member at this node's address. It would not help to try again.
    if (!status)
      return status.code() == Code::kNotLeader ? status : Status(Code::kNoQuorum, status.message());
  }

  // The leader can change again while this thread waits for the end of the grace period.
  Leadership& leadership = replication_.leadership();
  for (;;) {
    const bool may_wait_again =
        busy_handler && leadership.wait_for_leader(begin, timeout, busy_handler, is_cancelled);
    // The grace period affects liveness only, so a write that has waited for its whole timeout goes ahead.
    if (!is_writable(may_lease) && can_write(may_lease))
      leadership.failover_grace().wait(
          std::max(begin + timeout, Clock::now() + timings().grace_period.load()));

    const NodeState node_state = replication_.replicator().node_state();
    if (leads_here() || (may_lease && can_lease(node_state))) return Status::ok();
    if (!may_wait_again || !Leadership::may_lead(node_state)) return refuse_write(node_state);
  }
}

// Says why this node may not write.
Status HostAccess::refuse_write(NodeState node_state) {
  Replicator& replicator = replication_.replicator();
  switch (node_state) {
    case NodeState::kFollower:
      return {Code::kNotLeader,
              "this node is not the leader; write on the leader, " + replicator.leader_address()};
    case NodeState::kSpare:
      return refusal_of_spare();
    case NodeState::kRemoved:
      return {Code::kNotLeader, replicator.fault()};
    case NodeState::kFailed:
      return {Code::kPoisoned, "this node has stopped: " + replicator.fault()};
    case NodeState::kJoining: {
      const std::string obstacle = replicator.fault();
      return {Code::kNoQuorum, obstacle.empty()
                                   ? "this node is still joining a cluster; wait until it is a member"
                                   : obstacle};
    }
    default:
      return {Code::kNoQuorum, replicator.why_no_leader()};
  }
}

Status HostAccess::commit(std::span<CommitPart> parts, const CommitTerms& terms) {
  if (checks().has_failed()) {  // the node fails a moment later
    for (CommitPart& part : parts) part.access->release(part.change.holder);
    return checks().failure();
  }
  // This may be a ROLLBACK (PendingWrite::finish_lease), and so is not counted.
  if (std::ranges::none_of(parts, has_changes)) return commit_anywhere(parts, terms);
  const Deadline began = Clock::now();
  if (!terms.is_for_follower) replication_.replicator().announce_commit();
  Status status = commit_anywhere(parts, terms);
  if (status && !terms.is_for_follower) await_readers_of(parts);
  statistics_.count(status, Clock::now() - began);
  return status;
}

void HostAccess::await_readers_of(std::span<const CommitPart> parts) {
  uint64_t index = 0;
  for (const CommitPart& part : parts) index = std::max(index, part.after.index);
  await_readers(index);
}

// A follower returns when it has applied the entry itself, so that whoever reads here next sees it [G42]. If
// it cannot in time, the transaction is committed all the same [G47].
Status HostAccess::commit_anywhere(std::span<CommitPart> parts, const CommitTerms& terms) {
  const auto is_leased = [](const CommitPart& part) { return part.grant.lease != nullptr; };
  if (std::none_of(parts.begin(), parts.end(), is_leased)) return commit_here(parts, terms);
  const std::chrono::milliseconds timeout(terms.timeout_ms);
  Deadline applied_by = Clock::now() + timeout;
  bool is_applied = false;
  std::optional<Status> outcome;
  if (parts.size() == 1 && find_in_own_log(parts[0], terms)) {
    outcome = Status::ok();
  } else if (parts.size() == 1) {
    outcome = writer_of(parts[0]).follower_tip().commit(*lease_client_, parts[0], terms, is_applied);
  }
  if (!outcome) {
    outcome = commit_pages(parts, terms);
    applied_by = Clock::now() + timeout;
  }
  if (!*outcome || is_applied) return std::move(*outcome);

  // This node's own read lease may lack the entry until then.
  if (hosted_read_lease() != nullptr) applied_by = std::max(applied_by, Clock::now() + codec::kReadLeaseTime);
  for (CommitPart& part : parts) {
    if (part.change.frames.empty()) continue;
    if (!writer_of(part).wait_applied(part.after.index, applied_by)) note_unapplied(part.access->name());
    part.after = database_of(part).mark_at(part.after.index);
    part.after.proposal = 0;  // the frames were decoded, even if they came with a later lease [G50]
  }
  return Status::ok();
}

// Answers a guest whose COMMIT the previous host had proposed. A retry at the leader would end the lease, which may have
// been kept for the open transaction of another guest (failover_grace.h). Returns false, and has changed nothing, unless
// the transaction is committed.
bool HostAccess::find_in_own_log(CommitPart& part, const CommitTerms& terms) {
  FailoverGrace& grace = replication_.leadership().failover_grace();
  if (terms.sent_term == 0 || !grace.lasts(Clock::now())) return false;
  (void)writer_of(part).wait_applied(part.grant.lease->grant().newest, Clock::now() + timings().catch_up);
  const Result<uint64_t> index = storage_.applier().outcomes().find(terms.name, terms.sent_after);
  if (!index) return false;
  part.after = {.index = *index};
  grace.begin(Clock::now());
  lease_client_->hand_back(*part.access, std::move(part.grant.lease), timings().grace_period);
  part.access->release(part.change.holder);
  return true;
}

// Sends a transaction that is no proposal. Earlier proposals of its leases are committed first, because the pages of
// all databases use one link, and could overtake them. If that takes too long, the leader decides.
Status HostAccess::commit_pages(std::span<CommitPart> parts, const CommitTerms& terms) {
  const Deadline begin = Clock::now();
  const bool needs_drain = parts.size() > 1 || has_changes(parts[0]);
  CommitTerms rest = terms;
  for (CommitPart& part : parts) {
    part.change.database = database_of(part).shared_from_this();
    if (needs_drain && part.grant.lease != nullptr && part.grant.lease->has_proposed()) {
      (void)database_of(part).wait_drained(begin + std::chrono::milliseconds(terms.timeout_ms / 2));
      rest.timeout_ms =
          terms.timeout_ms - static_cast<int>((Clock::now() - begin) / std::chrono::milliseconds(1));
    }
    if (has_changes(part) && database_of(part).id() == 0)
      storage_.database_set().copy_modes().announce_original(part.access->name(), replication_.replicator());
  }
  return commit_remotely(*lease_client_, parts, rest);
}

Status HostAccess::commit_here(std::span<CommitPart> parts, const CommitTerms& terms) {
  const Deadline deadline = Clock::now() + std::chrono::milliseconds(terms.timeout_ms);
  const uint64_t term = parts.front().grant.term;
  // A grant of an older term is invalid, because another leader may have written since [A1].
  bool is_stale = term != replication_.leadership().write_term();
  std::vector<DatabaseCommit> changes;
  std::vector<HeldLock> unchanged;
  for (CommitPart& part : parts) {
    is_stale |= part.grant.term != term;
    part.change.database = database_of(part).shared_from_this();
    if (part.change.frames.empty()) {
      unchanged.push_back({&part.access->write_lock(), part.change.holder});
    } else {
      changes.push_back(std::move(part.change));
    }
  }
  if (is_stale || changes.empty()) {
    for (CommitPart& part : parts) part.access->write_lock().release(part.change.holder);
    return changes.empty() ? replication_.replicator().confirm_leadership(term, deadline) : base_is_lost();
  }
  for (const DatabaseCommit& change : changes) {
    if (change.base.mark.page_count != 0 || change.database->is_dropped()) continue;

    // An interrupted adoption may have left a database without pages.
    const std::string& name = change.database->name();
    const Status prepared = change.base.database == 0
                                ? storage_.database_set().prepare_creation(name, deadline)
                                : replication_.replicator().check_creation(name, deadline);
    if (prepared) continue;
    for (CommitPart& part : parts) part.access->write_lock().release(part.change.holder);
    return {prepared.code() == Code::kFull ? Code::kFull : Code::kNotCommitted,
            "cannot create " + name + ": " + prepared.message()};
  }
  std::function<Status()> admit;
  if (terms.named_after != 0)
    admit = [this, named = TransactionName{terms.name, terms.named_after}] {
      return storage_.applier().outcomes().admit(named);
    };
  DQLITE_TRY_VALUE(const Committer::After after,
                   replication_.committer().commit(std::move(changes), term, deadline, unchanged, terms.name,
                                                   std::move(admit), terms.fences));
  for (CommitPart& part : parts) {
    if (const auto found = after.find(&database_of(part)); found != after.end()) part.after = found->second;
  }
  return Status::ok();
}

Status HostAccess::read_barrier(Deadline deadline, const Cancel& is_cancelled) {
  if (replication_.replicator().node_state() == NodeState::kNew)
    return Status::ok();  // nothing is committed yet
  return replication_.replicator().read_barrier(deadline, is_cancelled);
}

Status HostAccess::checkpoint(Deadline deadline, const BusyHandler& busy_handler) {
  return storage_.checkpointer().checkpoint_cluster(deadline, busy_handler).status();
}

void HostAccess::update_file(const std::string& name, FileUpdate cause, int timeout_ms) {
  storage_.checkpointer().update_file(name, cause, std::chrono::milliseconds(timeout_ms));
}

}  // namespace dqlite::vfs
