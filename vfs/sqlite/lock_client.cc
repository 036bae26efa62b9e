#include "vfs/sqlite/lock_client.h"

#include <algorithm>
#include <exception>
#include <optional>
#include <thread>
#include <utility>

#include "vfs/lock/wait_limit.h"
#include "vfs/sharing/shared_memory.h"
#include "vfs/sqlite/error_codes.h"

namespace dqlite::vfs {
namespace {

// What this thread waits for in xSleep: a write lock, a leader or fewer writers. Another thread may close the connection
// meanwhile, so `sleep` uses the writer only after the node has found it.
struct Awaited {
  NodeAccess* node = nullptr;
  WriteAccess* writer = nullptr;     // null if the thread waits for a leader
  WriteLock::Owner owner = nullptr;  // only compared
  int timeout_ms = 0;
  bool may_lease = false;
  bool has_lock = false;                             // true if only the grant is missing
  bool lacked_grant = false;                         // true if the last attempt had the lock and got no grant
  std::optional<Deadline> sleep_end = std::nullopt;  // set for a deferred transaction; see WaitLimit
  bool has_slept = false;
  Clock::duration credit{};  // see `await_lease`
  // Set only during that connection's own call of the busy handler, if it waits for fewer deferred writers instead.
  const LockClient* limited = nullptr;
  // Another thread may close the connection, and `node` may then end with its directory.
  uint64_t destroyed_nodes = NodeAccess::destroyed_count();
};
thread_local Awaited awaited;

// Waits for a lease, or for an overdue proposal. The result is dropped, because the next attempt asks again.
void await_grant(Deadline end) {
  try {
    if (awaited.node->is_writable(awaited.may_lease))
      (void)awaited.writer->request_grant(end, awaited.timeout_ms);
  } catch (const std::exception&) {
  }
}

// Waits for a lease in steps of `first_reply` or `long_queue_wait`, although a busy handler's sleeps are shorter. Each
// wake-up of a process is expensive, and the grant ends the wait anyway. The time that a step exceeds the handler's
// sleep is credited to its next sleeps, so the busy timeout is exceeded by one step at most.
void await_lease(Deadline end) {
  const Deadline begin = Clock::now();
  awaited.credit -= end - begin;
  if (awaited.credit >= Clock::duration::zero()) return;
  const LockTimings& timings = awaited.node->timings();
  await_grant(std::max(
      end, begin + (awaited.writer->has_long_queue() ? timings.long_queue_wait : timings.first_reply)));
  awaited.credit += Clock::now() - begin;
}

}  // namespace

LockClient::~LockClient() {
  if (awaited.owner == this) expect_nothing();
}

void LockClient::reset() {
  state_ = State::kReading;
  prediction_ = {};
  ticket_.reset();  // its entry expires
  was_refused_ = may_overtake_ = false;
  refusals_in_a_row_ = 0;
}

// --- SQLite takes a read lock ---

void LockClient::begin_snapshot() {
  if (state_ == State::kRequested) state_ = State::kReading;
}

// Takes the lock before the snapshot in two cases [V-B4, B1]:
//
// - A statement writes, and its connection was skipped in the queue. Its busy handler sleeps by itself instead of in
//   xSleep, so the lock is always passed on before SQLite retries.
// - The first statement after BEGIN reads, and transactions that began alike wrote in the end (WritePredictor), or the
//   connection's last transaction was refused its write. Once it has the lock, nobody changes what it reads.
bool LockClient::lock_before_snapshot() {
  if (handle_.get() == nullptr) return false;
  const bool is_explicit = handle_.has_explicit_transaction();
  if ((!was_refused_ && !is_explicit) || handle_.transaction_is_open()) return false;

  const RunningStatements running = running_statements(handle_.get());
  if (running.only_writer == nullptr) return is_explicit && lock_deferred(running.first);

  if (write_lock().state(this) == LockState::kSkipped)
    state_ = lock_early(false) && is_explicit ? State::kReserved : State::kReading;
  prediction_.reads_since = Clock::now();
  return false;
}

// Gets the lock for a deferred transaction that should have it before it reads. Returns true if SQLite should drop its cache.
bool LockClient::lock_deferred(sqlite3_stmt* first_statement) {
  predict_write(first_statement);
  if (prediction_.is_optimistic && predictor().rarely_writes(prediction_.fingerprint))
    wait_for_fewer_writers();

  const bool locks_first = prediction_.writes_later && !prediction_.is_optimistic;
  if (locks_first && !write_lock().is_holder(this)) write_lock().requeue(this);
  if (write_lock().state(this) == LockState::kSkipped)
    state_ = lock_early(true) ? State::kReserved : State::kReading;
  prediction_.reads_since = Clock::now();

  // Pages that SQLite has cached in earlier transactions count as read by this one, and would cause needless
  // conflicts [P8]. They stay for a kind that has never written, and for a transaction that has locked first.
  const size_t kind = prediction_.fingerprint;
  const bool has_locked = locks_first && state_ == State::kReserved;
  prediction_.has_missed_lock = locks_first && !has_locked;
  return predictor().is_first(kind) || prediction_.is_retry || (predictor().has_written(kind) && !has_locked);
}

// True if the deferred transaction is so likely to write that it may wait long for the lock before it reads.
bool LockClient::may_wait_long() const {
  // After a single refusal, the application may have gone on to another request instead of retrying.
  if (refusals_in_a_row_ > 1) return true;
  if (!prediction_.writes_later) return false;

  const size_t kind = prediction_.fingerprint;
  if (refusals_in_a_row_ == 1 || predictor().is_pessimistic(kind)) return !predictor().mostly_reads(kind);

  return predictor().nearly_always_writes(kind);
}

// Returns true if the lock is reserved for the snapshot that follows.
bool LockClient::lock_early(bool is_deferred) {
  WaitLimit limit(
      !is_deferred || may_wait_long() ? WaitLimit::Purpose::kLikelyWrite : WaitLimit::Purpose::kRead,
      [this] { return other_locks(true); }, access_.node->app_threads(), timings(), Clock::now());
  if (!(is_deferred ? wait_for_lock(limit) : try_reserve_lock())) return false;
  if (!access_.node->is_writable(may_lease_)) return true;
  const Deadline end = Clock::now() + (is_deferred ? timings().long_hold : Clock::duration::zero());
  const bool is_granted = wait_for_grant(limit, end).is_ok();
  renew();
  if (is_granted) return true;
  if (is_deferred) write_lock().requeue(this);  // its write can use the pending request for a lease
  return false;
}

void LockClient::predict_write(sqlite3_stmt* first_statement) {
  const size_t kind = WritePredictor::fingerprint(sqlite3_sql(first_statement));
  prediction_.only_reads = true;
  prediction_.is_retry = write_lock().state(this) == LockState::kSkipped;
  if (!prediction_.is_retry || prediction_.fingerprint != kind) refusals_in_a_row_ = 0;
  prediction_.fingerprint = kind;

  // A new leader becomes writable only after a moment (FailoverGrace).
  prediction_.writes_later =
      predictor().writes_later(kind) &&
      (access_.node->is_writable(may_lease_) || (access_.node->leads_here() && become_writable()));
  prediction_.is_optimistic =
      !prediction_.is_retry && !write_lock().is_holder(this) && !predictor().wants_lock(kind, timings());
}

// True if the deferred transaction did not want the lock before it read, or its wait for the lock timed out.
bool LockClient::has_read_without_lock() const {
  return prediction_.is_optimistic || prediction_.has_missed_lock;
}

bool LockClient::is_about_to_write() const {
  if (!was_refused_ || refused_statement_ == nullptr || !write_lock().is_holder(this)) return false;
  return handle_.writing_statement() == refused_statement_;
}

// Chooses the state that SQLite is shown:
//
// - the tip, for a statement that was refused WRITE before, and whose connection is the holder by now. A SELECT
//   between two attempts of such a statement does not get it [A10];
// - the tip, but each page only when it is committed, for a deferred transaction that has the lock [B1];
// - the newest commit otherwise.
LockClient::Snapshot LockClient::open_snapshot() {
  StateAccess& state = *access_.state;
  if (is_about_to_write()) return {state.begin_write(Clock::now() + timings().commit_step)};
  if (state_ == State::kReserved) {
    const Deadline end = Clock::now() + timings().commit_wait;
    while (renew() && Clock::now() < end) {
      if (const auto ahead = state.begin_read_ahead(Clock::now() + timings().commit_step))
        return {*ahead, true};
    }
  } else if (was_refused_ && refused_statement_ == nullptr && write_lock().is_holder(this)) {
    // Nobody knows whether this statement will write. If the proposals are committed soon, the newest commit is the
    // tip, and a write can follow.
    state.wait_drained(Clock::now() + timings().commit_step);
  } else if (was_refused_ && write_lock().state(this) == LockState::kIdle) {
    was_refused_ = false;
  }
  return {state.begin_read()};
}

// Counts a deferred transaction that has ended without a write, and gives the lock up if it was expected to write.
void LockClient::end_snapshot() {
  if (ticket_) leave_writers();

  const bool was_expected = state_ == State::kReserved || prediction_.writes_later;
  if ((!was_expected && !prediction_.only_reads) || handle_.has_explicit_transaction()) return;

  predictor().only_read(prediction_.fingerprint);
  prediction_.only_reads = prediction_.writes_later = false;
  if (state_ == State::kReserved) state_ = State::kReading;
  if (was_expected || prediction_.is_retry) release();
}

// --- SQLite asks for WRITE ---

Status LockClient::begin_request() {
  const bool is_retry = awaited.owner == this && awaited.has_slept;
  may_overtake_ |= is_retry;
  credit_ = is_retry ? awaited.credit : Clock::duration::zero();
  expect_nothing();
  state_ = State::kRequested;
  prediction_.only_reads = false;
  return become_writable();
}

LockClient::Attempt LockClient::try_acquire() {
  Attempt attempt = acquire_at_once();
  while (attempt.grant.status().code() == Code::kTimeout && is_leader_changing()) {
    expect_lock();
    awaited.has_lock = attempt.has_lock;
    const bool retries = wait_in_busy_handler();
    expect_nothing();
    if (!retries) break;

    // The COMMITs that are retried at a new leader need the lock first.
    if (!access_.node->is_writable(may_lease_)) release();
    if (Status writable = become_writable(); !writable) return {false, std::move(writable)};
    attempt = acquire_at_once();
  }
  return attempt;
}

LockClient::Attempt LockClient::acquire_at_once() {
  if (!write_lock().acquire(this, may_overtake_)) return {false, Status::unexplained(Code::kTimeout)};
  const Deadline begin = Clock::now();
  Result<WriteGrant> grant = request_grant();
  if (!grant) credit_ += Clock::now() - begin;
  return {true, std::move(grant)};
}

// A grant is late if another process writes, or if the leader or the host is gone. Only in the second case is a read barrier
// slow, too. Neither wait depends on a lock of the application, so neither can be a deadlock [V-B1].
Result<WriteGrant> LockClient::request_grant() {
  Result<WriteGrant> grant = access_.write->request_grant({}, timeout_ms());
  if (!outlasts_failover_ || grant.status().code() != Code::kTimeout) return grant;

  const Deadline begin = Clock::now();
  const Deadline end = begin + std::chrono::milliseconds(timeout_ms());
  const bool has_leader =
      access_.node->read_barrier(end, [this] { return handle_.is_interrupted(); }).is_ok();
  if (!has_leader || Clock::now() < begin + timings().first_reply) return grant;
  return access_.write->request_grant(Clock::now() + timings().grace_for_guests, timeout_ms());
}

// SQLite calls no busy handler within a transaction, because with stock SQLite a wait could not help [V-B2].
LockClient::Attempt LockClient::acquire_after_reading() {
  const Clock::duration think_time = Clock::now() - prediction_.reads_since;
  prediction_.writes_later = false;
  if (!ticket_) ticket_ = writer_limit().enter(Clock::now(), timings());

  WaitLimit limit(
      WaitLimit::Purpose::kWrite, [this] { return other_locks(false); }, access_.node->app_threads(),
      timings(), Clock::now());
  // The lock must not expire from here on. Otherwise the granted lease could end, or serve another writer.
  while (acquire_lock(limit)) {
    Result<WriteGrant> grant = wait_for_grant(limit, Deadline::max());
    if (grant.status().code() == Code::kTimeout && limit.deadlock() != nullptr) break;
    if (!grant || write_lock().acquire(this)) return {grant.is_ok(), std::move(grant), think_time};
    // The reservation has ended with the term.
    if (!wait_in_busy_handler()) break;
  }
  if (limit.deadlock() == nullptr) return {false, Status::unexplained(Code::kTimeout), think_time};
  std::string message = access_.write->why_busy();
  if (message.empty()) message = "another transaction is writing to " + access_.write->name();
  message +=
      std::string("; possible deadlock: ") + limit.deadlock() + "; run ROLLBACK and retry the transaction";
  return {false, Status(Code::kTimeout, message), think_time};
}

void LockClient::record_first_write(const Attempt& attempt, bool may_write) {
  if (!handle_.has_explicit_transaction()) return;
  predictor().wrote(prediction_.fingerprint, attempt.think_time, timings());
  if (!prediction_.is_optimistic) predictor().had_lock(prediction_.fingerprint, timings());
  if (attempt.has_lock) record_write_without_lock(!may_write);
}

void LockClient::record_conflict_at_commit() {
  record_write_without_lock(true);
}

// Counts the outcome of a write, unless the transaction had the lock before it read.
void LockClient::record_write_without_lock(bool was_refused) {
  if (!has_read_without_lock()) return;

  predictor().went_without(prediction_.fingerprint, was_refused);
  writer_limit().record(was_refused);
}

void LockClient::begin_write(const WriteGrant& grant) {
  access_.write->claim(grant);
  was_refused_ = prediction_.writes_later = false;
}

// --- refusals ---

int LockClient::refuse(const Status& reason) {
  release();
  has_seen_drop_ |= reason.reason() == Reason::kDropped;
  if (has_seen_drop_) return handle_.fail(codec::kDropped, reason.message());
  switch (reason.code()) {
    case Code::kNoQuorum:
      return handle_.fail(codec::kNoQuorum, reason.message());
    case Code::kFull:
      return handle_.fail(SQLITE_FULL, reason.message());
    default:
      return handle_.fail(
          failure_class(reason.code()) == FailureClass::kFatal ? codec::kNodeFailed : codec::kNotLeader,
          reason.message());
  }
}

// After SQLITE_BUSY SQLite drops its snapshot, calls the busy handler, which waits in `sleep`, and begins anew. If the
// lock was acquired, it stays reserved, so that `sleep` returns at once or waits only for the grant.
int LockClient::refuse_statement(const Attempt& attempt) {
  if (attempt.has_lock) write_lock().reserve(this, timings().retry_reservation);
  expect_lock();
  awaited.lacked_grant = attempt.has_lock && !attempt.grant;
  awaited.credit = credit_;
  may_overtake_ = false;
  was_refused_ = true;
  refused_statement_ = handle_.writing_statement();
  return attempt.grant ? SQLITE_BUSY : refuse_busy(attempt.grant.status());
}

void LockClient::queue_next_transaction() {
  write_lock().requeue(this);
  was_refused_ = true;
  refusals_in_a_row_++;
  refused_statement_ = nullptr;
}

int LockClient::refuse_busy(const Status& reason) {
  const std::string message = reason.is_ok() || reason.reason() == Reason::kUnexplained
                                  ? access_.write->why_busy()
                                  : reason.message();
  return message.empty() ? handle_.busy(access_.write->name()) : handle_.fail(SQLITE_BUSY, message);
}

// --- waiting ---

// Makes xSleep on this thread wait for this database's write lock, and then for a grant if that may take time.
void LockClient::expect_lock() {
  awaited = {access_.node, access_.write, this, timeout_ms(), may_lease_};
}

// True if a transfer or an election may be what keeps the lock from this connection.
bool LockClient::is_leader_changing() const {
  if (!access_.state->read_lease().is_leader_changing() || handle_.is_interrupted()) return false;

  const BlockingWriteLock::Holder holder = write_lock().holder();
  return !holder.exists || holder.is_remote || write_lock().is_holder(this);
}

// Returns false if the statement should give up. Leadership moves by itself, and must not fail a lone writer without a busy handler.
bool LockClient::wait_in_busy_handler() {
  if (handle_.wait_in_busy_handler()) return true;
  if (!is_leader_changing()) return false;

  std::this_thread::sleep_for(timings().retry_pause);
  return true;
}

void LockClient::expect_nothing() {
  awaited = {};
}

bool LockClient::sleep(int microseconds) {
  const Deadline end = Clock::now() + std::chrono::microseconds(microseconds);
  if (awaited.node == nullptr || awaited.destroyed_nodes != NodeAccess::destroyed_count()) return false;
  if (awaited.limited != nullptr) {
    awaited.limited->sleep_until_fewer_writers(std::min(end, awaited.sleep_end.value_or(end)));
    return true;
  }
  if (awaited.writer == nullptr) {
    awaited.node->await_leader(end);
    return true;
  }
  const std::shared_ptr<WriteAccess> writer = awaited.node->find_writer(awaited.writer);
  if (writer == nullptr) return false;
  const AppThreads::Waiting waiting(awaited.node->app_threads());
  if (awaited.has_lock && awaited.sleep_end) {
    await_grant(std::min(end, *awaited.sleep_end));
    return true;
  }
  if (awaited.has_lock) {
    awaited.node->leads_here() ? await_grant(end) : await_lease(end);
    return true;
  }
  BlockingWriteLock& write_lock = awaited.writer->write_lock();
  const LockState state = write_lock.state(awaited.owner);
  if (state == LockState::kIdle || state == LockState::kHolding) return false;
  const LockTimings& timings = awaited.node->timings();
  awaited.has_slept = true;
  bool has_lock = false;
  {
    const AppThreads::Queued queued;
    has_lock = write_lock.wait(awaited.owner, std::min(end, awaited.sleep_end.value_or(end)),
                               timings.retry_reservation);
  }
  if (has_lock && !awaited.sleep_end && (awaited.lacked_grant || !awaited.node->leads_here())) {
    // The reservation may have expired already, and only the holder may request a grant.
    if (!write_lock.reserve(awaited.owner, BlockingWriteLock::kUnlimited)) return true;
    awaited.node->leads_here() ? await_grant(end) : await_lease(end);
    write_lock.reserve(awaited.owner, timings.retry_reservation);
  }
  return true;
}

// Waits for a leader in the busy handler, unless the transaction has another write lock and would block its queue.
Status LockClient::become_writable() {
  if (access_.node->is_writable(may_lease_)) return Status::ok();
  const auto wait_for_leader = [this] {
    awaited = {access_.node};
    const bool retries = handle_.wait_in_busy_handler();
    expect_nothing();
    return retries;
  };
  return access_.node->become_writable(may_lease_, timeout_ms(),
                                       other_holders().empty() ? wait_for_leader : NodeAccess::BusyHandler(),
                                       [this] { return handle_.is_interrupted(); });
}

// Reserves the lock for a connection that was skipped, if the lock is free or becomes free in a moment.
bool LockClient::try_reserve_lock() {
  if (write_lock().acquire(this)) return write_lock().reserve(this, deferred_reservation());
  if (write_lock().holder().is_this_thread) return false;  // a wait could be a deadlock
  // While others sleep in the queue, the lock passes from one to the next and is never free, so this connection
  // waits with them. They sleep inside calls of SQLite, which shows that the application lets several threads in.
  const Deadline end = Clock::now() + (write_lock().queue_size().waiting != 0 ? timings().brief_wait
                                                                              : Clock::duration::zero());
  return write_lock().wait(this, end, deferred_reservation());
}

bool LockClient::has_too_many_writers() const {
  return writer_limit().is_reached(Clock::now(), timings());
}

// Waits in the busy handler, before the snapshot. The writers need the write lock in order to end, so this wait can block
// them in the same ways as a wait for that lock, and has the same limits.
void LockClient::wait_for_fewer_writers() {
  if (!has_too_many_writers()) return;

  WaitLimit limit(
      WaitLimit::Purpose::kRead, [this] { return other_locks(true); }, access_.node->app_threads(), timings(),
      Clock::now());
  bool has_slept = false;
  for (bool retries = true; retries && has_too_many_writers();) {
    if (!allows_wait_for_holder(limit, has_slept)) return;

    awaited = {.node = access_.node, .owner = this, .sleep_end = limit.sleep_end(), .limited = this};
    retries = handle_.wait_in_busy_handler();
    has_slept |= awaited.has_slept;
    expect_nothing();
  }
}

void LockClient::sleep_until_fewer_writers(Deadline end) const {
  const AppThreads::Waiting waiting(access_.node->app_threads());
  const AppThreads::Queued queued;
  awaited.has_slept = true;

  // If this returned whenever another transaction has taken the free place, the busy timeout would be used up too early.
  std::atomic<uint32_t>& is_awaited = writer_limit().is_awaited();
  while (Clock::now() < end) {
    const uint32_t token = SharedMemory::prepare_wait(is_awaited);
    if (!has_too_many_writers()) return;
    SharedMemory::wait(is_awaited, token, end);
  }
}

void LockClient::leave_writers() {
  writer_limit().leave(*ticket_);
  ticket_.reset();
  if (!has_too_many_writers()) SharedMemory::wake(writer_limit().is_awaited());
}

bool LockClient::allows_wait_for_holder(WaitLimit& limit, bool has_slept) const {
  return limit.allows_wait(access_.state->committed().mark.index, Clock::now()) &&
         limit.allows_wait_for(write_lock().holder(), AppThreads::is_last(), has_slept, Clock::now());
}

// Waits for the lock in the busy handler, before the first read or the first write of a deferred transaction.
bool LockClient::wait_for_lock(WaitLimit& limit) {
  bool has_slept = false;
  while (!try_reserve_lock()) {
    if (!allows_wait_for_holder(limit, has_slept)) return false;
    expect_lock();
    awaited.sleep_end = limit.sleep_end();
    const bool retries = wait_in_busy_handler();
    has_slept |= awaited.has_slept;
    expect_nothing();
    if (!retries) {
      limit.timed_out(Clock::now());
      return false;
    }
  }
  return true;
}

bool LockClient::acquire_lock(WaitLimit& limit) {
  while (!write_lock().acquire(this)) {
    if (!wait_for_lock(limit)) return false;
  }
  return true;
}

// Waits for a grant in the busy handler, as the holder. Returns kTimeout at `end`, at the limit, or when the busy handler
// gives up. After a grant the reservation may be unlimited, so the caller must acquire the lock or call `renew`.
Result<WriteGrant> LockClient::wait_for_grant(WaitLimit& limit, Deadline end) {
  if (access_.node->leads_here()) {
    Result<WriteGrant> at_once = access_.write->request_grant({}, timeout_ms());
    if (at_once.status().code() != Code::kTimeout) return at_once;
  }

  // A reservation for a snapshot may have expired. A write loses its lock only with the term, and then waits for the next.
  const bool is_write = end == Deadline::max();
  Result<WriteGrant> grant = Status::unexplained(Code::kTimeout);
  if (!write_lock().reserve(this, BlockingWriteLock::kUnlimited) && !is_write) return grant;

  Clock::duration credit{};
  try {
    for (bool retries = true; retries;) {
      const Status writable = is_write ? become_writable() : Status::ok();
      if (!writable) {
        grant = writable;
      } else if (limit.is_optional()) {
        grant = access_.write->request_grant(Clock::now(), timeout_ms());
      } else {
        grant = request_grant();
      }
      expect_lock();
      awaited.has_lock = true;
      awaited.credit = credit;
      if (limit.is_optional()) awaited.sleep_end = limit.sleep_end();
      if (!access_.node->is_writable(may_lease_)) awaited = {access_.node};
      retries = grant.status().code() == Code::kTimeout && Clock::now() < end &&
                limit.allows_wait(access_.state->committed().mark.index, Clock::now()) &&
                wait_in_busy_handler();
      credit = awaited.credit;
    }
  } catch (const std::exception&) {
    grant = Status(Code::kFull, "no resources");  // memory or a thread; needs no allocation itself
  }
  expect_nothing();
  if (!grant) renew();
  return grant;
}

// Returns how long the lock is reserved for this transaction until its first write.
Clock::duration LockClient::deferred_reservation() const {
  return std::max(timings().deferred_reservation,
                  predictor().time_to_write(prediction_.fingerprint, timings()));
}

// Returns how this lock is ordered, by name, against the other write locks of the transaction [G21].
OtherLocks LockClient::other_locks(bool counts_reserved) const {
  OtherLocks found = OtherLocks::kNone;
  for (const LockClient* other : other_holders()) {
    if (!counts_reserved && other->write_lock().state(other) != LockState::kHolding) continue;
    if (access_.write->name() < other->access_.write->name()) return OtherLocks::kOutOfOrder;
    found = OtherLocks::kInOrder;
  }
  return found;
}

// Returns the other connections of this handle that are the holders of their write locks.
std::vector<LockClient*> LockClient::other_holders() const {
  std::vector<LockClient*> clients = clients_of_(handle_.get());
  std::erase_if(clients,
                [this](LockClient* each) { return each == this || !each->write_lock().is_holder(each); });
  return clients;
}

}  // namespace dqlite::vfs
