#include "vfs/access/lease_client.h"

#include <algorithm>
#include <new>
#include <utility>

#include "codec/base/random.h"
#include "codec/base/thread.h"
#include "vfs/commit/outcomes.h"

namespace dqlite::vfs {

LeaseClient::~LeaseClient() {
  {
    std::lock_guard lock(mutex_);
    is_ending_ = true;
    needed_.notify_all();
  }
  if (thread_.joinable()) thread_.join();
}

std::shared_ptr<Lease> LeaseClient::make_lease(sharing::Acquire request, BlockingWriteLock* local) {
  if (!thread_.joinable()) thread_ = base::start_thread("dqlite-loans", [this] { run(); });
  auto lease = std::make_shared<Lease>(links_, timings_, std::move(request), local);
  leases_.push_back(lease);
  if (std::exchange(is_resting_, false)) needed_.notify_all();
  return lease;
}

std::shared_ptr<Lease> LeaseClient::offered(const WriteAccess& access) {
  const auto found = std::find_if(offers_.begin(), offers_.end(),
                                  [&](const Offer& offer) { return offer.access == &access; });
  return found == offers_.end() ? nullptr : found->lease;
}

std::shared_ptr<Lease> LeaseClient::offer(WriteAccess& access, int timeout_ms) {
  std::lock_guard lock(mutex_);
  if (std::shared_ptr<Lease> lease = offered(access)) return lease;
  sharing::Acquire request{.database = access.name(), .timeout_ms = static_cast<uint32_t>(timeout_ms)};
  offers_.push_back({&access, make_lease(std::move(request), &access.write_lock())});
  return offers_.back().lease;
}

std::shared_ptr<Lease> LeaseClient::lease_for_retry(const WriteAccess& access, int timeout_ms) {
  std::lock_guard lock(mutex_);
  return make_lease(
      {.database = access.name(), .timeout_ms = static_cast<uint32_t>(timeout_ms), .is_again = 1}, nullptr);
}

Result<uint64_t> LeaseClient::next_name() {
  std::lock_guard lock(mutex_);
  if (name_ == 0) {
    Result<uint64_t> first = base::random_number();
    if (!first) return first;
    name_ = *first;
  }
  return ++name_ | Outcomes::kNameBit;
}

void LeaseClient::claim(const std::shared_ptr<Lease>& lease) {
  lease->claim();
  std::lock_guard lock(mutex_);
  std::erase_if(offers_, [&](const Offer& offer) { return offer.lease == lease; });
}

void LeaseClient::cancel(const WriteAccess& access) {
  std::shared_ptr<Lease> lease;  // ends after the mutex is released
  std::lock_guard lock(mutex_);
  lease = offered(access);
  std::erase_if(offers_, [&](const Offer& offer) { return offer.lease == lease; });
}

void LeaseClient::tend(const WriteAccess& access) {
  std::unique_lock lock(mutex_);
  const std::shared_ptr<Lease> lease = offered(access);
  lock.unlock();
  try {
    if (lease != nullptr) lease->tend(idle_);
  } catch (const std::bad_alloc&) {
    // The thread does it later.
  }
}

// Rests only after an interval without any loan, so that a steady writer need not wake it.
void LeaseClient::run() {
  std::unique_lock lock(mutex_);
  while (!needed_.wait_for(lock, timings_.lease_check, [this] { return is_ending_; })) {
    is_resting_ = leases_.empty();
    needed_.wait(lock, [this] { return is_ending_ || !is_resting_; });
    tend_all(lock);
  }
}

void LeaseClient::tend_all(std::unique_lock<std::mutex>& lock) {
  std::erase_if(offers_,
                [](const Offer& offer) { return offer.lease.use_count() == 1 && offer.lease->is_idle(); });
  std::erase_if(leases_, [](const std::weak_ptr<Lease>& lease) { return lease.expired(); });
  for (size_t i = 0, count = leases_.size(); i < count; i++) {
    std::shared_ptr<Lease> lease = leases_[i].lock();
    lock.unlock();
    try {
      if (lease != nullptr) lease->tend(idle_);
    } catch (const std::bad_alloc&) {
      // The next interval tries again.
    }
    lease.reset();
    lock.lock();
  }
}

}  // namespace dqlite::vfs
