// The write turn of one database: a fair queue for SQLite's WRITE lock.
//
// SQLite lets one transaction at a time write. A connection that asks while another one writes gets a ticket,
// and SQLITE_BUSY at once. SQLite then calls the busy handler, which sleeps through the VFS's xSleep, and
// there the connection waits with its ticket. So the application's busy time-out holds exactly [V-B1]. First
// come, first served; each waiter is woken alone.
//
// A waiter takes longer to wake than a small transaction takes to write. If the turn always waited for it, every
// writer would find it reserved and go to sleep, too (a lock convoy). So until the waiter is awake, and for a
// moment at most, a writer that has just arrived may go first.
//
// The owner of a ticket may not be waiting when its turn comes: its busy handler sleeps by itself, or its
// statement gave up. It is passed over then, but keeps its place for `take_before_snapshot` [V-B4, B1].
//
// Owners are opaque keys. Any thread.
#pragma once

#include <chrono>
#include <list>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <thread>

#include "codec/base/wakeup.h"

namespace dqlite::vfs {

class WriteLock {
 public:
  using Owner = const void*;
  using Time = std::chrono::steady_clock::time_point;

  struct Reservations {
    // How long the turn stays reserved for a waiter that was woken and has not taken it yet.
    std::chrono::milliseconds woken{10};
    // How long it stays reserved for a transaction that reads first and writes later.
    std::chrono::milliseconds upgrade{100};
    // How long a waiter may be overtaken, from when it was woken first.
    std::chrono::milliseconds overtaking{1};
  };
  // How often a waiter looks whether the reservation of the one before it has expired.
  static constexpr std::chrono::milliseconds kWatch{25};

  WriteLock() = default;
  explicit WriteLock(const Reservations& reservations) : reservations_(reservations) {}

  // Takes the turn if it is free and nobody waits, or if `owner` holds it, has it reserved or may overtake.
  // Else `owner` has a ticket from then on, at the end of the line unless it had one. `is_prompt`: `owner`
  // will use the turn at once; no other one overtakes.
  bool take(Owner owner, bool is_prompt = true);

  // Turns the turn that `owner` has just taken into a reservation again: it needs a newer snapshot first.
  void reserve_again(Owner owner);
  // Gives `owner` a ticket that it does not wait with; it comes back with `take_before_snapshot`. If it holds
  // the turn, the turn is passed on, and the ticket is the first in line.
  void step_back(Owner owner);

  // Waits with the ticket of `owner` until the turn is reserved for it. False at `deadline`, and the ticket
  // stays. Does not wait without a ticket.
  bool await(Owner owner, Time deadline);

  // Called for an owner that was passed over, before it looks at the database. Waits for the turn and
  // reserves it, for the time of an upgrade or for `time_to_write` if that is longer. False at `deadline`,
  // and at once if another connection of this thread has the turn, which would be a deadlock.
  bool take_before_snapshot(Owner owner, Time deadline, std::chrono::milliseconds time_to_write = {});

  // Begins the time of that reservation anew. False: `owner` does not have the turn any more.
  bool keep(Owner owner);

  // Reserves the turn that `owner` has without a limit, until it calls `take`, `keep` or `reserve_again`: it
  // waits for another process meanwhile.
  void hold_on(Owner owner);

  // Notes that `owner` stands in for another process, until it calls `release`. `who` lives as long.
  void stand_in(Owner owner, const std::string& who);
  [[nodiscard]] bool has_remote_owners();
  // True if such an owner has the turn: no thread of this process is needed to end its transaction.
  [[nodiscard]] bool is_remote();
  // True if somebody has the turn, or a reservation that has not expired.
  [[nodiscard]] bool is_in_use();
  // Says who has had the turn for more than a second, as in "process 4711, for 3 s"; else empty.
  [[nodiscard]] std::string long_holder();

  // True if `owner` has a ticket and was passed over, or stepped back.
  [[nodiscard]] bool was_skipped(Owner owner);
  [[nodiscard]] bool has_ticket(Owner owner);
  [[nodiscard]] bool holds(Owner owner);
  [[nodiscard]] bool is_held_by_this_thread();
  // When the present writer took the turn; now, if nobody writes.
  [[nodiscard]] Time held_since();

  // Passes the turn on if `owner` holds it or has it reserved. Drops its ticket, too.
  void release(Owner owner);
  // Called when leadership is lost. The holder of the turn can commit nothing any more, and loses it. Every
  // waiter is woken, asks again and gets the right answer.
  void end_term();

  [[nodiscard]] size_t waiting();   // in line
  [[nodiscard]] size_t sleeping();  // of these, in `await` or `take_before_snapshot` now

 private:
  struct Ticket {
    Owner owner;
    base::Wakeup* signal = nullptr;  // set while its owner waits
    bool skipped = false;            // the turn went by while its owner did not wait
    bool has_waited = false;
    Time woken_at{};  // when the turn was reserved for it first

    [[nodiscard]] bool waits() const { return signal != nullptr; }
  };
  using Delivery = base::Wakeup::Delivery;

  std::list<Ticket>::iterator find(Owner owner);
  void drop_ticket(Owner owner);
  bool owner_may_take(Owner owner, Time now);
  bool may_overtake(Owner owner, Time now);
  void expire_reservation(Time now);
  void pass_on(Time now);
  void pass_on(Time now, Delivery& delivery);
  bool await_locked(std::unique_lock<std::mutex>& lock, Owner owner, Time deadline);

  Reservations reservations_;
  std::mutex mutex_;               // guards everything below
  Owner holder_ = nullptr;         // of the turn or of its reservation
  bool reserved_ = false;          // holder_ was woken and has not taken it yet
  std::thread::id holder_thread_;  // the one that took the turn, or found it reserved
  Time reserved_until_;
  std::chrono::milliseconds upgrade_{0};  // length of a reservation before a snapshot
  Time taken_at_;
  std::list<Ticket> line_;
  std::map<Owner, const std::string*> stand_ins_;
  uint64_t wake_ups_ = 0;  // counts calls of end_term
};

}  // namespace dqlite::vfs
