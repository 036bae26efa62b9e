#include "vfs/commit/outcomes.h"

#include <algorithm>

namespace dqlite::vfs {

void Outcomes::applying(uint64_t index, uint64_t term) {
  applied(index);
  if (announced_.index != index || announced_.term != term) return;
  std::lock_guard lock(mutex_);
  committed_.push_back(announced_);
  if (committed_.size() <= kRemembered) return;
  horizon_ = std::max(horizon_, committed_.front().index);
  committed_.pop_front();
}

void Outcomes::skipped_to(uint64_t index) {
  has_begun_ = true;
  std::lock_guard lock(mutex_);
  horizon_ = index;
}

Result<uint64_t> Outcomes::find(uint64_t name, uint64_t after) {
  std::lock_guard lock(mutex_);
  for (auto named = committed_.rbegin(); named != committed_.rend() && named->index > after; ++named) {
    if (named->name == name) return named->index;
  }
  if (after >= horizon_) return Status(Code::kNotFound, "");
  return Status(Code::kUnknown,
                "the transaction was sent, and the leader's memory does not reach back to its outcome. Look "
                "within BEGIN IMMEDIATE before you repeat it");
}

}  // namespace dqlite::vfs
