// How a connection waits for the write turn, and for a leader.
//
// Many hosts have one thread only, or hold a lock of their own during a call of SQLite, as the interpreter of
// Ruby does. The connection that has the turn may need that thread or lock to end its transaction. If another
// one blocked inside a call until then, that would be a deadlock. So a connection waits in the application's
// busy handler: a handler of the host releases the host's lock, and SQLite's own calls xSleep, which is
// `sleep` here [V-B1].
#include <algorithm>
#include <exception>
#include <optional>

#include "codec/base/clock.h"
#include "vfs/sqlite/connection.h"

namespace dqlite::vfs {
namespace {

using std::chrono::steady_clock;

// What this thread waits for in xSleep: a write turn or a leader. Turns live as long as the process.
struct Expected {
  NodeAccess* node = nullptr;
  WriteAccess* writer = nullptr;     // null: it waits for a leader
  WriteLock::Owner owner = nullptr;  // of the ticket; only compared
  int timeout_ms = 0;
  bool may_lease = false;
  bool has_lock = false;      // of this process: only the permit is missing
  bool lacked_grant = false;  // at the last attempt, which had the turn
  // Set for a transaction that reads first, which can do without the turn. The wait ends then, unless it is
  // known that other threads of the host run meanwhile (AppThreads).
  std::optional<Deadline> trial_end = std::nullopt;
  bool is_in_vain = false;  // the last wait should not be repeated
  bool has_slept = false;
};
thread_local Expected awaited;

// Waits for the turn of another process, or for an overdue proposal. Whatever comes of it, the next attempt asks again.
void await_grant(Deadline end) {
  try {
    if (awaited.node->is_writable(awaited.may_lease)) (void)awaited.writer->ask(end, awaited.timeout_ms);
  } catch (const std::exception&) {
  }
}

}  // namespace

// Makes xSleep on this thread wait for this database's write turn, and then for a permit where that may take
// time.
void Connection::expect_lock(bool lacked_grant) {
  awaited = {access_.node, access_.write, this, options_.timeout_ms, may_lease_};
  awaited.lacked_grant = lacked_grant;
}

// Makes xSleep on this thread an ordinary sleep again.
void Connection::expect_nothing() {
  awaited = {};
}

void Connection::forget_expected() const {
  if (awaited.owner == this) expect_nothing();
}

// True if this connection has waited in xSleep since `expect_lock`.
bool Connection::has_slept() const {
  return awaited.owner == this && awaited.has_slept;
}

bool Connection::sleep(int microseconds) {
  Deadline end = steady_clock::now() + std::chrono::microseconds(microseconds);
  if (awaited.node == nullptr) return false;
  if (awaited.writer == nullptr) {
    awaited.node->await_leader(end);
    return true;
  }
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
  const bool is_trial = may_block_holder && !threads.go_on();
  if (is_trial) end = std::min(end, *awaited.trial_end);
  // If all other threads wait in line as well, the transaction that has the turn may need this one [P17].
  const bool is_last = may_block_holder && AppThreads::is_last();
  if (is_last) end = std::min(end, steady_clock::now() + timings.brief_wait);
  const AppThreads::Waiting waiting(threads);
  const AppThreads::InLine in_line;
  const bool has_lock = write_lock.wait(awaited.owner, end, timings.retry_reservation);
  if (has_lock && !awaited.trial_end && (awaited.lacked_grant || !awaited.node->leads_here())) {
    write_lock.reserve(awaited.owner, BlockingWriteLock::kUnlimited);
    await_grant(end);
    write_lock.reserve(awaited.owner, timings.retry_reservation);
  }
  const bool was_trial = is_trial && !threads.go_on() && steady_clock::now() >= *awaited.trial_end;
  awaited.is_in_vain = !has_lock && (was_trial || is_last) && !write_lock.holder().is_remote;
  if (awaited.is_in_vain) threads.wait_timed_out();
  return true;
}

// Waits for a leader in the busy handler, for a moment. False: there is none, or it gives up.
bool Connection::wait_for_leader_in_host() {
  awaited = {access_.node};
  const bool has_patience = handle_.call_busy_handler();
  expect_nothing();
  return has_patience;
}

// Returns how long the lock is reserved for this transaction until its first write.
Clock::duration Connection::deferred_reservation() const {
  return std::max(timings().deferred_reservation,
                  access_.state->write_predictor().time_to_write(lock_.fingerprint, timings()));
}

// Reserves the turn for a connection that was passed over in line, if the turn is free or becomes free in a
// moment.
bool Connection::try_reserve_lock() {
  BlockingWriteLock& write_lock = access_.write->write_lock();
  if (write_lock.acquire(this)) return write_lock.reserve(this, deferred_reservation());
  if (write_lock.holder().is_this_thread) return false;  // a wait would be a deadlock
  // While others sleep in line, the turn goes from one to the next and is never free, so this connection
  // waits with them. They sleep inside calls of SQLite, which shows that this host lets several threads in.
  const Deadline end = steady_clock::now() + (write_lock.queue_size().waiting != 0 ? timings().brief_wait
                                                                                   : Clock::duration::zero());
  return write_lock.wait(this, end, deferred_reservation());
}

// Waits for the turn in the busy handler, for a transaction that reads first: before it reads, or before its
// first write. SQLite itself calls no busy handler at these points, since readers need not wait, and after a
// read a wait would not help. With stock SQLite this call would return at once, and other threads of the host
// could run. So the wait ends early where it would keep them from that (AppThreads).
bool Connection::wait_for_lock() {
  const std::optional<Deadline> end = short_patience();
  const auto is_worth_waiting = [&] {
    const BlockingWriteLock::Holder holder = access_.write->write_lock().holder();
    if (awaited.is_in_vain || holder.is_this_thread) return false;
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

// Waits for a permit in the same way, with the turn of this one, which is reserved
// afterwards. kTimeout at `end`, or when the busy handler gives up.
Result<WriteGrant> Connection::wait_for_grant(Deadline end) {
  if (access_.node->leads_here()) {
    Result<WriteGrant> at_once = access_.write->ask({}, options_.timeout_ms);
    if (at_once.status().code() != Code::kTimeout) return at_once;
  }
  end = std::min(end, short_patience().value_or(end));
  BlockingWriteLock& write_lock = access_.write->write_lock();
  write_lock.reserve(this, BlockingWriteLock::kUnlimited);
  Result<WriteGrant> grant = Status(Code::kTimeout, "");
  try {
    for (bool goes_on = true; goes_on;) {
      const Status writable = end == Deadline::max() ? become_writable() : Status::ok();
      grant = writable ? access_.write->ask({}, options_.timeout_ms) : writable;
      expect_lock();
      awaited.has_lock = true;
      if (!access_.node->is_writable(may_lease_)) awaited = {access_.node};
      goes_on =
          grant.status().code() == Code::kTimeout && steady_clock::now() < end && handle_.call_busy_handler();
    }
  } catch (const std::exception&) {
    grant = Status(Code::kFull, "no resources");  // memory or a thread; needs no allocation itself
  }
  expect_nothing();
  write_lock.renew(this, deferred_reservation());
  return grant;
}

// The time at which `wait_for_lock` gives up. None: it waits while the busy handler does and the turn passes
// between others.
std::optional<Deadline> Connection::short_patience() const {
  const Deadline now = steady_clock::now();
  const std::vector<Connection*> others = others_with_lock();
  // Lock order: a transaction that takes the turns out of the order of their names waits only briefly, so
  // that two transactions cannot block each other [G21].
  const auto comes_later = [this](const Connection* other) { return name() < other->name(); };
  if (std::any_of(others.begin(), others.end(), comes_later)) return now + timings().out_of_order_wait;
  if (!lock_.writes_later || !others.empty()) return now + timings().optional_wait;
  return std::nullopt;
}

}  // namespace dqlite::vfs
