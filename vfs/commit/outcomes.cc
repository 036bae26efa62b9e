#include "vfs/commit/outcomes.h"

#include <algorithm>

namespace dqlite::vfs {

void Outcomes::announced(uint64_t name, uint64_t index, uint64_t term) {
  announced_ = {name, index + 1};
  announced_term_ = term;
}

void Outcomes::applying(uint64_t index, uint64_t term) {
  applied(index);
  if (name_at(index, term) != 0) remember(announced_);
}

void Outcomes::remember(const Named& named) {
  MutexLock lock(mutex_);
  remembered_.push_back(named);
  if (remembered_.size() <= kRemembered) return;
  horizon_ = std::max(horizon_, remembered_.front().index);
  remembered_.pop_front();
}

void Outcomes::skipped_to(uint64_t index) {
  has_begun_ = true;
  MutexLock lock(mutex_);
  horizon_ = index;
}

Outcomes::Finding Outcomes::look_up(uint64_t name, uint64_t after) {
  MutexLock lock(mutex_);
  Finding found{.is_complete = after >= horizon_};
  for (auto named = remembered_.rbegin(); named != remembered_.rend() && named->index > after; ++named) {
    if (named->name == name && named->outcome > found.outcome)
      found = {named->outcome, named->index, found.is_complete};
  }
  return found;
}

Result<uint64_t> Outcomes::find(uint64_t name, uint64_t after) {
  const Finding found = look_up(name, after);
  if (found.outcome == Outcome::kCommitted) return found.index;
  if (found.is_complete) return Status::unexplained(Code::kNotFound);
  return Status(
      Code::kUnknown,
      "transaction outcome unknown: it was sent, but the leader's history of outcomes does not go back "
      "that far; before you retry, check inside BEGIN IMMEDIATE whether it was committed");
}

Status Outcomes::admit(const TransactionName& named) {
  const Finding found = look_up(named.name, named.after);
  if (found.outcome == Outcome::kOpen && found.is_complete) return Status::ok();
  return {
      Code::kNotCommitted,
      std::string("transaction not committed: ") +
          (found.outcome != Outcome::kOpen
               ? "dqlite_outcome() was called for it before its COMMIT arrived"
               : "the leader's history of outcomes does not go back to the call of dqlite_transaction()") +
          "; retry the transaction"};
}

}  // namespace dqlite::vfs
