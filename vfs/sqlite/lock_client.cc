#include "vfs/sqlite/lock_client.h"

#include <algorithm>
#include <exception>

#include "vfs/sqlite/error_codes.h"

namespace dqlite::vfs {
namespace {

// What this thread waits for in xSleep: a write lock or a leader. Another thread may close the connection meanwhile,
// so `sleep` uses the writer only after the node has found it.
struct Awaited {
  NodeAccess* node = nullptr;
  WriteAccess* writer = nullptr;     // null if the thread waits for a leader
  WriteLock::Owner owner = nullptr;  // only compared
  int timeout_ms = 0;
  bool may_lease = false;
  bool has_lock = false;      // true if only the grant is missing
  bool lacked_grant = false;  // true if the last attempt had the lock and got no grant
  // Set for a deferred transaction, which can do without the lock. The wait ends at this time, unless other threads
  // of the application are known to run meanwhile (AppThreads).
  std::optional<Deadline> trial_end = std::nullopt;
  bool is_futile = false;  // true if the last wait should not be repeated
  bool has_slept = false;
  Clock::duration credit{};  // see `await_lease`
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

// Waits for a lease in steps of `first_reply`, although the first sleeps of a busy handler are much shorter. Each
// wake-up of a process is expensive, and the grant ends the wait anyway. The time that a step exceeds the handler's
// sleep is credited to its next sleeps, so the busy timeout is exceeded by one step at most.
void await_lease(Deadline end) {
  const Deadline begin = Clock::now();
  awaited.credit -= end - begin;
  if (awaited.credit >= Clock::duration::zero()) return;
  await_grant(std::max(end, begin + awaited.node->timings().first_reply));
  awaited.credit += Clock::now() - begin;
}

}  // namespace

LockClient::~LockClient() {
  if (awaited.owner == this) expect_nothing();
}

void LockClient::reset() {
  state_ = State::kReading;
  prediction_ = {};
  was_refused_ = may_overtake_ = false;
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
  const bool is_deferred = handle_.writing_statement() == nullptr;
  if (is_deferred && !is_explicit) return false;
  const bool drops_cache = is_deferred && predict_write();
  if (write_lock().state(this) == LockState::kSkipped) {
    bool has_lock = is_deferred ? wait_for_lock(prediction_.writes_later) : try_reserve_lock();
    if (has_lock && access_.node->is_writable(may_lease_)) {
      const Deadline end = Clock::now() + (is_deferred ? timings().long_hold : Clock::duration::zero());
      has_lock = wait_for_grant(end, prediction_.writes_later).is_ok();
      if (!has_lock && is_deferred) release();
    }
    state_ = has_lock && is_explicit ? State::kReserved : State::kReading;
  }
  prediction_.reads_since = Clock::now();
  return drops_cache;
}

// Queues a deferred transaction if it should get the lock before it reads. Returns true if SQLite should drop its cache.
bool LockClient::predict_write() {
  const bool is_retry = write_lock().state(this) == LockState::kSkipped;
  const size_t kind = prediction_.fingerprint =
      WritePredictor::fingerprint(sqlite3_sql(next_running(handle_.get())));
  // A new leader becomes writable only after a moment (FailoverGrace).
  prediction_.writes_later =
      predictor().writes_later(kind) &&
      (access_.node->is_writable(may_lease_) || (access_.node->leads_here() && become_writable()));
  prediction_.is_optimistic =
      !is_retry && !write_lock().is_holder(this) && !predictor().wants_lock(kind, timings());
  const bool locks_first = prediction_.writes_later && !prediction_.is_optimistic;
  if (locks_first && !write_lock().is_holder(this)) write_lock().requeue(this);
  // Pages that SQLite has cached in earlier transactions count as read by this one, and would cause needless
  // conflicts [P8]. They stay for a kind that has never written, and for one that locks first.
  return predictor().is_first(kind) || is_retry || (predictor().has_written(kind) && !locks_first);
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

// Gives the lock up if a transaction that was expected to write has ended without a write.
void LockClient::end_snapshot() {
  if ((state_ != State::kReserved && !prediction_.writes_later) || handle_.has_explicit_transaction()) return;
  if (state_ == State::kReserved) state_ = State::kReading;
  prediction_.writes_later = false;
  predictor().only_read(prediction_.fingerprint);
  release();
}

// --- SQLite asks for WRITE ---

Status LockClient::begin_request() {
  const bool is_retry = awaited.owner == this && awaited.has_slept;
  may_overtake_ |= is_retry;
  credit_ = is_retry ? awaited.credit : Clock::duration::zero();
  expect_nothing();
  state_ = State::kRequested;
  return become_writable();
}

LockClient::Attempt LockClient::try_acquire() {
  if (!write_lock().acquire(this, may_overtake_)) return {false, Status::unexplained(Code::kTimeout)};
  const Deadline begin = Clock::now();
  Result<WriteGrant> grant = access_.write->request_grant({}, timeout_ms_);
  if (!grant) credit_ += Clock::now() - begin;
  return {true, std::move(grant)};
}

// SQLite calls no busy handler within a transaction, because with stock SQLite a wait could not help [V-B2].
LockClient::Attempt LockClient::acquire_after_reading() {
  const Clock::duration think_time = Clock::now() - prediction_.reads_since;
  prediction_.writes_later = false;
  const bool is_holder = write_lock().acquire(this) || wait_for_lock(true);
  Result<WriteGrant> grant =
      is_holder ? wait_for_grant(Deadline::max(), true) : Status::unexplained(Code::kTimeout);
  const bool has_lock = grant && write_lock().acquire(this);
  return {has_lock, std::move(grant), think_time};
}

void LockClient::record_first_write(const Attempt& attempt, bool may_write) {
  if (!handle_.has_explicit_transaction()) return;
  predictor().wrote(prediction_.fingerprint, attempt.think_time, timings());
  if (!prediction_.is_optimistic) {
    predictor().had_lock(prediction_.fingerprint, timings());
  } else if (attempt.has_lock) {
    predictor().went_without(prediction_.fingerprint, !may_write);
  }
}

void LockClient::record_conflict_at_commit() {
  if (prediction_.is_optimistic) predictor().went_without(prediction_.fingerprint, true);
}

void LockClient::begin_write(const WriteGrant& grant) {
  access_.write->claim(grant);
  was_refused_ = prediction_.writes_later = false;
}

// --- refusals ---

int LockClient::refuse(const Status& reason) {
  release();
  has_seen_drop_ |= reason.reason() == Reason::kDropped;
  if (has_seen_drop_) return handle_.fail(kDropped, reason.message());
  switch (reason.code()) {
    case Code::kNoQuorum:
      return handle_.fail(kNoQuorum, reason.message());
    case Code::kFull:
      return handle_.fail(SQLITE_FULL, reason.message());
    default:
      return handle_.fail(failure_class(reason.code()) == FailureClass::kFatal ? kNodeFailed : kNotLeader,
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
  awaited = {access_.node, access_.write, this, timeout_ms_, may_lease_};
}

void LockClient::expect_nothing() {
  awaited = {};
}

bool LockClient::sleep(int microseconds) {
  Deadline end = Clock::now() + std::chrono::microseconds(microseconds);
  if (awaited.node == nullptr || awaited.destroyed_nodes != NodeAccess::destroyed_count()) return false;
  if (awaited.writer == nullptr) {
    awaited.node->await_leader(end);
    return true;
  }
  const std::shared_ptr<WriteAccess> writer = awaited.node->find_writer(awaited.writer);
  if (writer == nullptr) return false;
  if (awaited.has_lock) {
    await_grant(end);
    return true;
  }
  BlockingWriteLock& write_lock = awaited.writer->write_lock();
  const LockState state = write_lock.state(awaited.owner);
  if (state == LockState::kIdle || state == LockState::kHolding) return false;
  const LockTimings& timings = awaited.node->timings();
  awaited.has_slept = true;
  AppThreads& threads = awaited.node->app_threads();
  const bool may_block_holder = awaited.trial_end.has_value() && !write_lock.holder().is_remote;
  const bool is_trial = may_block_holder && !threads.are_concurrent();
  if (is_trial) end = std::min(end, *awaited.trial_end);
  // If all other threads wait in the queue as well, the holder may need this thread [P17].
  const bool is_last = may_block_holder && AppThreads::is_last();
  if (is_last) end = std::min(end, Clock::now() + timings.brief_wait);
  const AppThreads::Waiting waiting(threads);
  const AppThreads::Queued queued;
  const bool has_lock = write_lock.wait(awaited.owner, end, timings.retry_reservation);
  if (has_lock && !awaited.trial_end && (awaited.lacked_grant || !awaited.node->leads_here())) {
    write_lock.reserve(awaited.owner, BlockingWriteLock::kUnlimited);
    awaited.node->leads_here() ? await_grant(end) : await_lease(end);
    write_lock.reserve(awaited.owner, timings.retry_reservation);
  }
  const bool was_trial = is_trial && !threads.are_concurrent() && Clock::now() >= *awaited.trial_end;
  awaited.is_futile = !has_lock && (was_trial || is_last) && !write_lock.holder().is_remote;
  if (awaited.is_futile) threads.trial_timed_out();
  return true;
}

// Waits for a leader in the busy handler, unless the transaction has another write lock and would block its queue.
Status LockClient::become_writable() {
  if (access_.node->is_writable(may_lease_)) return Status::ok();
  const auto wait_for_leader = [this] {
    awaited = {access_.node};
    const bool retries = handle_.call_busy_handler();
    expect_nothing();
    return retries;
  };
  return access_.node->become_writable(may_lease_, timeout_ms_,
                                       other_holders().empty() ? wait_for_leader : NodeAccess::BusyHandler());
}

// Reserves the lock for a connection that was skipped, if the lock is free or becomes free in a moment.
bool LockClient::try_reserve_lock() {
  if (write_lock().acquire(this)) return write_lock().reserve(this, deferred_reservation());
  if (write_lock().holder().is_this_thread) return false;  // a wait would be a deadlock
  // While others sleep in the queue, the lock passes from one to the next and is never free, so this connection
  // waits with them. They sleep inside calls of SQLite, which shows that the application lets several threads in.
  const Deadline end = Clock::now() + (write_lock().queue_size().waiting != 0 ? timings().brief_wait
                                                                              : Clock::duration::zero());
  return write_lock().wait(this, end, deferred_reservation());
}

// Waits for the lock in the busy handler, before the first read or the first write of a deferred transaction. With
// stock SQLite this call would return at once, and other threads of the application could run. So the wait ends early
// if it would keep them from that (AppThreads).
bool LockClient::wait_for_lock(bool will_write) {
  const std::optional<Deadline> end = short_deadline(will_write);
  const auto is_worth_waiting = [&] {
    const BlockingWriteLock::Holder holder = write_lock().holder();
    if (awaited.is_futile || holder.is_this_thread) return false;
    return end ? Clock::now() < *end
               : holder.held_for < (holder.is_remote ? timings().long_remote_hold : timings().long_hold);
  };
  expect_lock();
  awaited.trial_end = access_.node->app_threads().has_trials_left()
                          ? Clock::now() + timings().concurrency_trial
                          : Clock::now();
  bool has_lock = try_reserve_lock();
  while (!has_lock && is_worth_waiting() && handle_.call_busy_handler()) has_lock = try_reserve_lock();
  expect_nothing();
  return has_lock;
}

// Waits for a grant in the same way, as the holder, and leaves the lock reserved. Returns kTimeout at `end`, or when
// the busy handler gives up.
Result<WriteGrant> LockClient::wait_for_grant(Deadline end, bool will_write) {
  if (access_.node->leads_here()) {
    Result<WriteGrant> at_once = access_.write->request_grant({}, timeout_ms_);
    if (at_once.status().code() != Code::kTimeout) return at_once;
  }
  end = std::min(end, short_deadline(will_write).value_or(end));
  write_lock().reserve(this, BlockingWriteLock::kUnlimited);
  Result<WriteGrant> grant = Status::unexplained(Code::kTimeout);
  try {
    for (bool retries = true; retries;) {
      const Status writable = end == Deadline::max() ? become_writable() : Status::ok();
      grant = writable ? access_.write->request_grant({}, timeout_ms_) : writable;
      expect_lock();
      awaited.has_lock = true;
      if (!access_.node->is_writable(may_lease_)) awaited = {access_.node};
      retries = grant.status().code() == Code::kTimeout && Clock::now() < end && handle_.call_busy_handler();
    }
  } catch (const std::exception&) {
    grant = Status(Code::kFull, "no resources");  // memory or a thread; needs no allocation itself
  }
  expect_nothing();
  write_lock().renew(this, deferred_reservation());
  return grant;
}

// Returns how long the lock is reserved for this transaction until its first write.
Clock::duration LockClient::deferred_reservation() const {
  return std::max(timings().deferred_reservation,
                  predictor().time_to_write(prediction_.fingerprint, timings()));
}

// Returns when a wait gives up, or nothing if it lasts while the busy handler waits and the lock changes hands.
std::optional<Deadline> LockClient::short_deadline(bool will_write) const {
  const Deadline now = Clock::now();
  const std::vector<LockClient*> others = other_holders();
  // Lock order: a transaction that takes the locks out of the order of their names waits only briefly, so
  // that two transactions cannot block each other [G21].
  const auto comes_later = [this](const LockClient* other) {
    return access_.write->name() < other->access_.write->name();
  };
  if (std::any_of(others.begin(), others.end(), comes_later)) return now + timings().out_of_order_wait;
  if (!will_write || !others.empty()) return now + timings().optional_wait;
  return std::nullopt;
}

// Returns the other connections of this handle that are the holders of their write locks.
std::vector<LockClient*> LockClient::other_holders() const {
  std::vector<LockClient*> clients = clients_of_(handle_.get());
  std::erase_if(clients,
                [this](LockClient* each) { return each == this || !each->write_lock().is_holder(each); });
  return clients;
}

}  // namespace dqlite::vfs
