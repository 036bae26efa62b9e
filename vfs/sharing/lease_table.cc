#include "vfs/sharing/lease_table.h"

#include <thread>

namespace dqlite::vfs {

LeasedLock::LeasedLock(LeaseTable& leases, std::shared_ptr<HostWriter> database, LockOwner client)
    : LockOwner(std::move(client)), table(leases), owned_writer(std::move(database)) {
  table.count_lock(1);
}

LeasedLock::~LeasedLock() {
  std::this_thread::sleep_until(promised_until);
  grant = {};
  writer.release(this);
  table.count_lock(-1);
}

void LeaseTable::count_lock(int change) {
  MutexLock lock(mutex_);
  lock_count_ += change;
  if (lock_count_ == 0 && is_closed_) changed_.notify_all();
}

uint64_t LeaseTable::add(std::unique_ptr<LeasedLock> leased) {
  MutexLock lock(mutex_);
  // `close` waits for the counted locks only.
  DQLITE_CHECK(leased->writer.database().checks(), static_cast<int>(leases_.size()) < lock_count_);
  leases_[++last_lease_] = std::move(leased);
  return last_lease_;
}

bool LeaseTable::use(uint64_t lease, const std::function<bool(LeasedLock&)>& action) {
  std::unique_ptr<LeasedLock> leased = begin_use(lease);
  if (leased == nullptr) return false;

  try {
    const bool continues = action(*leased);
    end_use(lease, continues ? std::move(leased) : nullptr);
    return continues;
  } catch (...) {
    end_use(lease, nullptr);
    throw;
  }
}

std::unique_ptr<LeasedLock> LeaseTable::begin_use(uint64_t lease) {
  MutexLock lock(mutex_);
  const auto found = leases_.find(lease);
  return found != leases_.end() ? std::move(found->second) : nullptr;
}

void LeaseTable::end_use(uint64_t lease, std::unique_ptr<LeasedLock> leased) {
  MutexLock lock(mutex_);
  if (leased != nullptr) {
    DQLITE_CHECK(leased->writer.database().checks(), leases_.at(lease) == nullptr);
    leases_.at(lease) = std::move(leased);
  } else {
    leases_.erase(lease);
  }
  changed_.notify_all();
}

std::unique_ptr<LeasedLock> LeaseTable::take(uint64_t lease) {
  MutexLock lock(mutex_);
  while (leases_.contains(lease) && leases_.at(lease) == nullptr) changed_.wait(mutex_);
  auto found = leases_.extract(lease);
  return found ? std::move(found.mapped()) : nullptr;
}

// As a parameter, `leased` is destroyed after the mutex is released.
void LeaseTable::keep_for(uint64_t member, std::unique_ptr<LeasedLock> leased, Deadline deadline) {
  if (leased == nullptr) return;
  MutexLock lock(mutex_);
  const auto [entry, is_new] = kept_.try_emplace({member, &leased->writer}, &leased);
  if (!is_new) return;
  while (leased != nullptr && !is_closed_ && changed_.wait_until(mutex_, deadline)) {
  }
  if (leased != nullptr) kept_.erase(entry);
}

std::unique_ptr<LeasedLock> LeaseTable::take_kept(uint64_t member, const HostWriter& writer) {
  MutexLock lock(mutex_);
  const auto found = kept_.extract({member, &writer});
  if (!found) return nullptr;
  changed_.notify_all();
  return std::move(*found.mapped());
}

void LeaseTable::close(Deadline deadline) {
  MutexLock lock(mutex_);
  is_closed_ = true;
  changed_.notify_all();
  while (lock_count_ != 0 && changed_.wait_until(mutex_, deadline)) {
  }
}

}  // namespace dqlite::vfs
