#include "vfs/access/lease_client.h"

#include <algorithm>
#include <new>
#include <utility>

#include "codec/base/random.h"
#include "codec/command.h"

namespace dqlite::vfs {

std::shared_ptr<Lease> LeaseClient::make_lease(WriteAccess& access, sharing::Acquire request) {
  auto lease = std::make_shared<Lease>(links_, timings_, access, std::move(request),
                                       LeaseState(timings_, checks_, idle_));
  leases_.push_back(lease);
  if (next_check_ == Deadline::max()) {
    const Deadline due = Clock::now() + timings_.lease_check;
    worker_.is_running() ? worker_.wake() : worker_.start(due);
    next_check_ = due;
  }
  return lease;
}

std::shared_ptr<Lease> LeaseClient::pending_lease(WriteAccess& access, int timeout_ms) {
  MutexLock lock(mutex_);
  std::shared_ptr<Lease>& lease = pending_[&access];
  if (lease == nullptr)
    lease = make_lease(access, {.timeout_ms = static_cast<uint32_t>(timeout_ms), .takes_tip = 1});
  return lease;
}

std::shared_ptr<Lease> LeaseClient::lease_for_retry(WriteAccess& access, int timeout_ms) {
  MutexLock lock(mutex_);
  std::shared_ptr<Lease> lease =
      make_lease(access, {.timeout_ms = static_cast<uint32_t>(timeout_ms), .is_again = 1});
  lease->claim();
  return lease;
}

Result<uint64_t> LeaseClient::next_name() {
  MutexLock lock(mutex_);
  if (last_name_ == 0) {
    Result<uint64_t> first = base::random_number();
    if (!first) return first;
    last_name_ = *first;
  }
  return ++last_name_ | codec::kNameBit;
}

void LeaseClient::claim(const std::shared_ptr<Lease>& lease) {
  lease->claim();
  MutexLock lock(mutex_);
  std::erase_if(pending_, [&](const auto& entry) { return entry.second == lease; });
}

// As a parameter, a lease that ends here does so after the mutex is released.
void LeaseClient::hand_back(WriteAccess& access, std::shared_ptr<Lease> lease,
                            Clock::duration linger) noexcept {
  if (lease->phase() == LeasePhase::kIdle) return;
  lease->unclaim(Clock::now() + linger);
  try {
    MutexLock lock(mutex_);
    std::shared_ptr<Lease>& pending = pending_[&access];
    if (pending == nullptr) pending = std::move(lease);
  } catch (const std::bad_alloc&) {
    // The round ends.
  }
}

void LeaseClient::cancel(const WriteAccess& access) {
  std::shared_ptr<Lease> lease;  // ends after the mutex is released
  MutexLock lock(mutex_);
  if (auto entry = pending_.extract(&access)) lease = std::move(entry.mapped());
}

void LeaseClient::maintain(const WriteAccess& access) {
  std::shared_ptr<Lease> lease;
  {
    MutexLock lock(mutex_);
    if (const auto entry = pending_.find(&access); entry != pending_.end()) lease = entry->second;
  }
  maintain(std::move(lease));
}

// Called without the mutex, because the lease may send a message, or end here.
void LeaseClient::maintain(std::shared_ptr<Lease> lease) noexcept {
  try {
    if (lease != nullptr) lease->maintain();
  } catch (const std::bad_alloc&) {
    // The next check retries.
  }
  lease.reset();
}

Deadline LeaseClient::step() {
  MutexLock lock(mutex_);
  if (Clock::now() >= next_check_) next_check_ = maintain_all();
  return next_check_;
}

// Returns the time of the next check. The thread sleeps without a limit only after an interval without any lease, so
// that a steady writer need not wake it.
Deadline LeaseClient::maintain_all() {
  if (leases_.empty()) return Deadline::max();
  std::erase_if(pending_, [](const auto& entry) {
    return entry.second == nullptr ||
           (entry.second.use_count() == 1 && entry.second->phase() == LeasePhase::kIdle);
  });
  std::erase_if(leases_, [](const std::weak_ptr<Lease>& lease) { return lease.expired(); });
  const Deadline now = Clock::now();
  // An `await` may end early, and its lease then needs heartbeats.
  Deadline needed_at = leases_.empty() ? now : now + timings_.heartbeat;
  const size_t count = leases_.size();
  for (size_t i = 0; i < count; i++) {
    std::shared_ptr<Lease> lease = leases_[i].lock();
    needed_at = std::min(needed_at, lease != nullptr ? lease->awaited_until() : now);
    const MutexUnlock unlock(mutex_);
    maintain(std::move(lease));
  }
  return (leases_.size() == count ? std::max(needed_at, now) : now) + timings_.lease_check;
}

}  // namespace dqlite::vfs
