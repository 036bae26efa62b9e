#include "vfs/lock/write_lock.h"

#include <unistd.h>

#include <algorithm>
#include <thread>

namespace dqlite::vfs {

using std::chrono::steady_clock;

std::list<WriteLock::Ticket>::iterator WriteLock::find(Owner owner) {
  return std::find_if(line_.begin(), line_.end(),
                      [&](const Ticket& ticket) { return ticket.owner == owner; });
}

void WriteLock::drop_ticket(Owner owner) {
  auto ticket = find(owner);
  if (ticket != line_.end()) line_.erase(ticket);
}

void WriteLock::pass_on(Time now) {
  Delivery at_once;
  pass_on(now, at_once);
}

// Called when the turn is free. Reserves it for the first in line who waits, if there is one.
void WriteLock::pass_on(Time now, Delivery& delivery) {
  holder_ = nullptr;
  reserved_ = false;
  holder_thread_ = {};
  for (Ticket& ticket : line_) {
    if (!ticket.waits()) {
      ticket.skipped = true;
      continue;
    }
    holder_ = ticket.owner;
    reserved_ = true;
    reserved_until_ = now + reservations_.woken;
    if (ticket.woken_at == Time()) ticket.woken_at = now;
    ticket.signal->wake(delivery);
    return;
  }
}

void WriteLock::expire_reservation(Time now) {
  if (reserved_ && now >= reserved_until_) pass_on(now);
}

// The waiter that is overtaken keeps its place, and is woken again when the turn is passed on.
bool WriteLock::may_overtake(Owner owner, Time now) {
  const bool holder_is_waking = reserved_ && holder_thread_ == std::thread::id();
  if (!holder_is_waking) return false;
  const auto woken = find(holder_);
  if (woken == line_.end() || now >= woken->woken_at + reservations_.overtaking) return false;
  const auto own = find(owner);
  return own == line_.end() || !own->has_waited;
}

bool WriteLock::owner_may_take(Owner owner, Time now) {
  expire_reservation(now);
  if (holder_ == owner) return true;
  bool somebody_waits =
      std::any_of(line_.begin(), line_.end(), [](const Ticket& ticket) { return ticket.waits(); });
  return holder_ == nullptr && !somebody_waits;
}

bool WriteLock::take(Owner owner, bool is_prompt) {
  std::lock_guard lock(mutex_);
  const Time now = steady_clock::now();
  if (owner_may_take(owner, now) || (is_prompt && may_overtake(owner, now))) {
    if (holder_ != owner || reserved_) taken_at_ = now;
    holder_ = owner;
    reserved_ = false;
    holder_thread_ = std::this_thread::get_id();
    drop_ticket(owner);
    return true;
  }
  if (find(owner) == line_.end()) line_.push_back({owner});
  return false;
}

bool WriteLock::await_locked(std::unique_lock<std::mutex>& lock, Owner owner, Time deadline) {
  auto ticket = find(owner);
  if (ticket == line_.end()) return holder_ == owner;
  if (ticket->signal != nullptr) {
    // Another thread waits with this ticket. Either the connection has changed hands, or a new one has its
    // address.
    lock.unlock();
    std::this_thread::sleep_until(deadline);
    lock.lock();
    return false;
  }
  base::Wakeup signal;
  ticket->signal = &signal;
  ticket->has_waited = true;
  uint64_t wake_ups = wake_ups_;
  Time now = steady_clock::now();
  if (holder_ == nullptr) pass_on(now);
  while (holder_ != owner && now < deadline && wake_ups == wake_ups_) {
    // Each waiter watches over the reservation of the one before it. That may begin unnoticed, since only its
    // owner is woken: so no sleep is longer than kWatch.
    Time watch = reserved_ ? std::min(reserved_until_, now + kWatch) : now + kWatch;
    lock.unlock();
    signal.wait_until(std::min(deadline, watch));
    lock.lock();
    now = steady_clock::now();
    if (holder_ != owner) expire_reservation(now);
  }
  ticket = find(owner);  // which may have gone meanwhile
  if (ticket != line_.end() && ticket->signal == &signal) ticket->signal = nullptr;
  if (holder_ != owner) return false;
  reserved_until_ = now + reservations_.woken;  // the time counts from the waking
  holder_thread_ = std::this_thread::get_id();
  return true;
}

void WriteLock::reserve_again(Owner owner) {
  std::lock_guard lock(mutex_);
  if (holder_ != owner) return;
  if (find(owner) == line_.end()) line_.push_front({owner});
  reserved_ = true;
  reserved_until_ = steady_clock::now() + reservations_.woken;
}

void WriteLock::step_back(Owner owner) {
  std::lock_guard lock(mutex_);
  bool held = holder_ == owner;
  if (find(owner) == line_.end()) line_.insert(held ? line_.begin() : line_.end(), {owner});
  find(owner)->skipped = true;
  if (held) pass_on(steady_clock::now());
}

bool WriteLock::was_skipped(Owner owner) {
  std::lock_guard lock(mutex_);
  auto ticket = find(owner);
  return ticket != line_.end() && ticket->skipped;
}

bool WriteLock::await(Owner owner, Time deadline) {
  std::unique_lock lock(mutex_);
  return await_locked(lock, owner, deadline);
}

bool WriteLock::take_before_snapshot(Owner owner, Time deadline, std::chrono::milliseconds time_to_write) {
  std::unique_lock lock(mutex_);
  if (find(owner) == line_.end()) return holder_ == owner;
  const Time now = steady_clock::now();
  expire_reservation(now);
  if (may_overtake(owner, now)) holder_ = owner;
  if (holder_ != owner && holder_thread_ == std::this_thread::get_id()) return false;
  if (!await_locked(lock, owner, deadline)) return false;
  // One ticket gives one reservation: if this transaction only reads after all, the next one of its
  // connection must not take the turn again.
  drop_ticket(owner);
  upgrade_ = std::max(reservations_.upgrade, time_to_write);
  reserved_until_ = steady_clock::now() + upgrade_;
  return true;
}

bool WriteLock::keep(Owner owner) {
  std::lock_guard lock(mutex_);
  if (holder_ != owner) return false;
  reserved_until_ = steady_clock::now() + std::max(reservations_.upgrade, upgrade_);
  return true;
}

void WriteLock::hold_on(Owner owner) {
  std::lock_guard lock(mutex_);
  if (holder_ != owner) return;
  reserved_ = true;
  reserved_until_ = Time::max();
}

void WriteLock::stand_in(Owner owner, const std::string& who) {
  std::lock_guard lock(mutex_);
  stand_ins_[owner] = &who;
}

bool WriteLock::has_remote_owners() {
  std::lock_guard lock(mutex_);
  return !stand_ins_.empty();
}

bool WriteLock::is_remote() {
  std::lock_guard lock(mutex_);
  return stand_ins_.contains(holder_);
}

bool WriteLock::is_in_use() {
  std::lock_guard lock(mutex_);
  expire_reservation(steady_clock::now());
  return holder_ != nullptr;
}

std::string WriteLock::long_holder() {
  std::lock_guard lock(mutex_);
  const auto seconds = std::chrono::floor<std::chrono::seconds>(steady_clock::now() - taken_at_).count();
  if (holder_ == nullptr || reserved_ || seconds == 0) return "";
  const auto lent = stand_ins_.find(holder_);
  const std::string who = lent != stand_ins_.end() ? *lent->second : "process " + std::to_string(::getpid());
  return who + ", for " + std::to_string(seconds) + " s";
}

bool WriteLock::has_ticket(Owner owner) {
  std::lock_guard lock(mutex_);
  return find(owner) != line_.end();
}

bool WriteLock::holds(Owner owner) {
  std::lock_guard lock(mutex_);
  return holder_ == owner;
}

bool WriteLock::is_held_by_this_thread() {
  std::lock_guard lock(mutex_);
  return holder_ != nullptr && holder_thread_ == std::this_thread::get_id();
}

WriteLock::Time WriteLock::held_since() {
  std::lock_guard lock(mutex_);
  return holder_ != nullptr && !reserved_ ? taken_at_ : steady_clock::now();
}

void WriteLock::release(Owner owner) {
  Delivery after_unlock;
  std::lock_guard lock(mutex_);
  drop_ticket(owner);
  if (!stand_ins_.empty()) stand_ins_.erase(owner);
  if (holder_ == owner) pass_on(steady_clock::now(), after_unlock);
}

void WriteLock::end_term() {
  std::lock_guard lock(mutex_);
  holder_ = nullptr;
  reserved_ = false;
  holder_thread_ = {};
  wake_ups_++;
  for (Ticket& ticket : line_) {
    if (ticket.signal != nullptr) ticket.signal->wake();
  }
}

size_t WriteLock::waiting() {
  std::lock_guard lock(mutex_);
  return line_.size();
}

size_t WriteLock::sleeping() {
  std::lock_guard lock(mutex_);
  return static_cast<size_t>(
      std::count_if(line_.begin(), line_.end(), [](const Ticket& ticket) { return ticket.waits(); }));
}

}  // namespace dqlite::vfs
