#include "vfs/lock/write_lock.h"

#include <algorithm>

namespace dqlite::vfs {
namespace {

bool is_holder_state(LockState state) {
  return state == LockState::kReserved || state == LockState::kHolding;
}

// True if the table in the header has this transition.
bool is_transition(LockState from, LockState to) {
  if (to == LockState::kQueued) return from == LockState::kIdle || from == LockState::kReserved;
  return to != LockState::kReserved || from != LockState::kIdle;
}

}  // namespace

WriteLock::Place WriteLock::find(Owner owner) {
  return std::find_if(entries_.begin(), entries_.end(),
                      [owner](const Entry& entry) { return entry.owner == owner; });
}

WriteLock::Place WriteLock::find_or_append(Owner owner) {
  const auto entry = find(owner);
  return entry != entries_.end() ? entry : entries_.insert(entry, {owner});
}

WriteLock::Place WriteLock::move_to_front(Place entry) {
  std::rotate(entries_.begin(), entry, entry + 1);
  return entries_.begin();
}

// Every transition goes through here.
void WriteLock::change(Entry& entry, LockState to) {
  const bool was_holder = holder_ == entry.owner;
  DQLITE_CHECK(checks_, is_transition(entry.state, to));
  DQLITE_CHECK(checks_, was_holder == is_holder_state(entry.state));
  DQLITE_CHECK(checks_, was_holder || holder_ == nullptr || !is_holder_state(to));
  entry.state = to;
  if (!was_holder && !is_holder_state(to)) return;
  holder_ = is_holder_state(to) ? entry.owner : nullptr;
  expires_at_ = Deadline::max();
}

void WriteLock::pass_on(Deadline now) {
  for (auto entry = entries_.begin(); holder_ == nullptr && entry != entries_.end(); ++entry) {
    change(*entry, entry->is_waiting ? LockState::kReserved : LockState::kSkipped);
    if (entry->is_waiting) entry->chosen_at = std::min(entry->chosen_at, now);
  }
}

bool WriteLock::acquire(Owner owner, Deadline now, bool may_overtake) {
  expire(now);
  const auto entry = find_or_append(owner);
  DQLITE_CHECK(checks_, holder_ != nullptr || std::ranges::none_of(entries_, &Entry::is_waiting));
  if (holder_ != nullptr && holder_ != owner) {
    Entry& chosen = *find(holder_);
    // Another member would keep the lock for a round, and asks again right after each release.
    if (!may_overtake || !owner->is_on_this_machine || entry->has_waited || !chosen.is_waiting ||
        now - chosen.chosen_at >= timings_.overtaking) {
      if (entry->state == LockState::kIdle) change(*entry, LockState::kQueued);
      return false;
    }
    change(chosen, LockState::kQueued);
  }
  if (entry->state != LockState::kHolding) acquired_at_ = now;
  *entry = {owner, entry->state};
  change(*entry, LockState::kHolding);
  return true;
}

void WriteLock::begin_wait(Owner owner, Deadline now) {
  expire(now);
  const auto entry = find(owner);
  if (entry == entries_.end() || holder_ == owner) return;
  entry->is_waiting = entry->has_waited = true;
  pass_on(now);
}

void WriteLock::end_wait(Owner owner) {
  if (const auto entry = find(owner); entry != entries_.end()) entry->is_waiting = false;
}

bool WriteLock::reserve(Owner owner, Deadline until) {
  if (state(owner) == LockState::kHolding) change(*move_to_front(find(owner)), LockState::kReserved);
  return renew(owner, until);
}

bool WriteLock::renew(Owner owner, Deadline until) {
  if (state(owner) == LockState::kReserved) expires_at_ = until;
  return holder_ == owner;
}

void WriteLock::expire(Deadline now) {
  if (now < expires_at_) return;
  if (DQLITE_CHECK(checks_, state(holder_) == LockState::kReserved)) requeue(holder_, now);
}

void WriteLock::requeue(Owner owner, Deadline now) {
  auto entry = find_or_append(owner);
  const bool was_holder = holder_ == owner;
  if (entry->state == LockState::kHolding) entry = move_to_front(entry);
  change(*entry, LockState::kSkipped);
  if (was_holder) pass_on(now);
}

void WriteLock::release(Owner owner, Deadline now) {
  const auto entry = find(owner);
  if (entry == entries_.end()) return;
  const bool was_holder = holder_ == owner;
  change(*entry, LockState::kIdle);
  entries_.erase(entry);
  if (was_holder) pass_on(now);
}

void WriteLock::end_term() {
  for (Entry& entry : entries_) {
    entry.is_waiting = false;
    if (entry.state == LockState::kReserved) change(entry, LockState::kQueued);
    if (entry.state == LockState::kHolding) change(entry, LockState::kIdle);
  }
  std::erase_if(entries_, [](const Entry& entry) { return entry.state == LockState::kIdle; });
  DQLITE_CHECK(checks_, holder_ == nullptr && expires_at_ == Deadline::max());
}

LockState WriteLock::state(Owner owner) const {
  for (const Entry& entry : entries_) {
    if (entry.owner == owner) return entry.state;
  }
  return LockState::kIdle;
}

Clock::duration WriteLock::held_for(Deadline now) const {
  return state(holder_) == LockState::kHolding ? now - acquired_at_ : Clock::duration::zero();
}

WriteLock::QueueSize WriteLock::queue_size() const {
  QueueSize size;
  for (const Entry& entry : entries_) {
    size.has_remote = size.has_remote || entry.owner->is_remote();
    if (entry.owner == holder_) continue;
    size.owners++;
    size.waiting += entry.is_waiting ? 1 : 0;
  }
  return size;
}

}  // namespace dqlite::vfs
