#include "extension/node/stored_lock_history.h"

namespace dqlite::extension {
namespace {

constexpr const char* kLockHistoryParameter = "lock_history";

}  // namespace

void StoredLockHistory::load(const RememberedParameters& remembered) {
  const MutexLock saving(save_mutex_);
  const MutexLock lock(mutex_);
  saved_ = remembered.value(kLockHistoryParameter);
  history_ = raft::LockHistory(saved_);
}

void StoredLockHistory::handle_request(codec::LockRequest& request, uint64_t self) {
  const MutexLock lock(mutex_);
  history_.handle_request(request, self);
}

std::optional<codec::LockRequest> StoredLockHistory::handle_view(const codec::LockRequest& request,
                                                                 const codec::LockView& lock) {
  const MutexLock guard(mutex_);
  return history_.handle_view(request, lock);
}

void StoredLockHistory::save(ParameterWriter& writer) {
  const MutexLock saving(save_mutex_);
  const std::string current = text();
  if (current != saved_ && writer.store(kLockHistoryParameter, current).is_ok()) saved_ = current;
}

std::string StoredLockHistory::text() {
  const MutexLock lock(mutex_);
  return history_.text();
}

}  // namespace dqlite::extension
