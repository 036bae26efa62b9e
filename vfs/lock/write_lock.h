// Decides who writes next to one database: a first-come, first-served queue for SQLite's WRITE lock.
//
// This is a pure state machine. It has no clock, mutex or thread, and is given the time. BlockingWriteLock runs it
// for threads, and the simulator runs it in virtual time. The whole algorithm, with the reasons for its rules, is in
// vfs/lock/README.md.
//
// Each owner is in one state. At most one owner is reserved or holding, and is called the holder.
//
//   idle      It does not want the lock.
//   queued    It has a place in the queue. It *waits* only between `begin_wait` and `end_wait`.
//   skipped   The same, but the lock was passed on while it did not wait.
//   reserved  The lock is kept for it, until the reservation expires.
//   holding   It writes. This state has no time limit.
//
//   event              idle      queued    skipped   reserved  holding
//   -----------------  --------  --------  --------  --------  --------
//   acquire, granted   holding   holding   holding   holding   holding
//   acquire, refused   queued    queued    skipped   -         -
//   free, first waiter -         reserved  reserved  -         -
//   free, not waiting  idle      skipped   skipped   -         -
//   overtaken          -         -         -         queued    -
//   reserve            idle      queued    skipped   reserved  reserved
//   renew              idle      queued    skipped   reserved  holding
//   expire             idle      queued    skipped   skipped   holding
//   requeue            skipped   skipped   skipped   skipped   skipped
//   release            idle      idle      idle      idle      idle
//   end_term           idle      queued    skipped   queued    idle
//
// "-" cannot occur. "Free" happens whenever the lock has no holder: the first owner that waits gets a reservation,
// and those before it are skipped. An owner enters the queue at the end, and a holding one returns to the front.
// tests/vfs/lock/write_lock_test.cc walks every cell.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "codec/base/check.h"
#include "vfs/lock/lock_timings.h"

namespace dqlite::vfs {

// Identifies a writer by its address. It must call `release` before it is destroyed.
struct LockOwner {
  std::string remote_name{};  // "process 4711" if it acts for another process; empty for a connection here
  bool is_on_this_machine = true;  // true unless it acts for another member, or for no process at all

  [[nodiscard]] bool is_remote() const { return !remote_name.empty(); }
};

enum class LockState : uint8_t { kIdle, kQueued, kSkipped, kReserved, kHolding };

class WriteLock {
 public:
  using Owner = const LockOwner*;

  static constexpr size_t kLongQueue = 32;  // see LockTimings::long_queue_wait

  struct QueueSize {
    size_t owners = 0;        // queued or skipped
    size_t waiting = 0;       // of these
    bool has_remote = false;  // true if any owner, or the holder, acts for another process

    [[nodiscard]] bool is_long() const { return waiting >= kLongQueue; }
  };

  WriteLock(const LockTimings& timings, Checks& checks) : timings_(timings), checks_(checks) {}

  // Grants the lock if it is free or `owner` is its holder. With `may_overtake` it is also granted to an owner that
  // has not waited yet, if the holder is a waiter that was chosen less than `overtaking` ago and has not woken up.
  // Another member never overtakes.
  bool acquire(Owner owner, Deadline now, bool may_overtake);
  void begin_wait(Owner owner, Deadline now);
  // A reservation does not expire while its owner waits. The owner must `renew` it afterwards.
  void end_wait(Owner owner);
  // These two set the end of the reservation, and return false if `owner` is not the holder.
  bool reserve(Owner owner, Deadline until);
  bool renew(Owner owner, Deadline until);
  void expire(Deadline now);
  void requeue(Owner owner, Deadline now);
  void release(Owner owner, Deadline now);
  // Called when the node stops leading. The holder can commit nothing any more, and all waits end.
  void end_term();

  [[nodiscard]] LockState state(Owner owner) const;
  [[nodiscard]] Owner holder() const { return holder_; }  // null if the lock is free
  // Returns when `expire` has something to do next, or Deadline::max().
  [[nodiscard]] Deadline expires_at() const { return expires_at_; }
  // Returns for how long an owner has been holding, or zero.
  [[nodiscard]] Clock::duration held_for(Deadline now) const;
  [[nodiscard]] QueueSize queue_size() const;

 private:
  struct Entry {
    Owner owner = nullptr;
    LockState state = LockState::kIdle;
    bool is_waiting = false;
    bool has_waited = false;
    Deadline chosen_at = Deadline::max();  // when the lock was first reserved for this waiter
  };
  using Place = std::vector<Entry>::iterator;

  Place find(Owner owner);
  Place find_or_append(Owner owner);
  Place move_to_front(Place entry);
  void change(Entry& entry, LockState to);
  void pass_on(Deadline now);

  const LockTimings& timings_;
  Checks& checks_;
  std::vector<Entry> entries_;  // all owners that are not idle, in the order of the queue
  Owner holder_ = nullptr;
  Deadline expires_at_ = Deadline::max();
  Deadline acquired_at_;
};

}  // namespace dqlite::vfs
