#include "vfs/sqlite/lock_renewer.h"

#include <algorithm>

#include "codec/base/fork.h"
#include "vfs/sqlite/lock_claim.h"

namespace dqlite::vfs {
namespace {

// A holder that is cut off keeps its lock for the period, less at most this interval.
constexpr std::chrono::milliseconds kRenewalInterval{LockClaim::kPeriodMs / 10};

}  // namespace

class LockRenewer::Use {
 public:
  // Takes over the entry of `claim` in `in_use_`.
  Use(LockRenewer& renewer, LockClaim* claim) : renewer_(renewer), claim_(claim) {}
  ~Use() {
    const MutexLock lock(renewer_.mutex_);
    renewer_.in_use_.erase(renewer_.in_use_.find(claim_));
    renewer_.use_ended_.notify_all();
  }
  Use(const Use&) = delete;
  Use& operator=(const Use&) = delete;

 private:
  LockRenewer& renewer_;
  LockClaim* const claim_;
};

LockRenewer& LockRenewer::of_process() {
  static constinit base::ProcessLocal<LockRenewer> instance;
  return instance.get();
}

void LockRenewer::add(LockClaim& claim) {
  const MutexLock lock(mutex_);
  due_at_[&claim] = Clock::now() + kRenewalInterval;
  worker_.wake();
}

void LockRenewer::remove(LockClaim& claim) {
  const MutexLock lock(mutex_);
  due_at_.erase(&claim);
  while (in_use_.contains(&claim)) use_ended_.wait(mutex_);
}

Deadline LockRenewer::renew_next() {
  LockClaim* claim = nullptr;
  {
    const MutexLock lock(mutex_);
    std::erase_if(due_at_, [](const auto& each) { return each.first->is_lost(); });
    if (due_at_.empty()) return base::Worker::kWhenWoken;

    const auto next = std::ranges::min_element(due_at_, {}, [](const auto& each) { return each.second; });
    if (Clock::now() < next->second) return next->second;

    claim = next->first;
    next->second = Clock::now() + kRenewalInterval;
    in_use_.insert(claim);
  }

  const Use use(*this, claim);
  (void)claim->renew();  // the next renewal retries
  return Clock::now();
}

void LockRenewer::release_all(Deadline deadline) {
  while (Clock::now() < deadline) {
    LockClaim* claim = nullptr;
    {
      const MutexLock lock(mutex_);
      if (due_at_.empty()) return;

      claim = due_at_.begin()->first;
      due_at_.erase(claim);
      in_use_.insert(claim);
    }

    const Use use(*this, claim);
    claim->release(std::chrono::milliseconds(milliseconds_until(deadline)));
  }
}

}  // namespace dqlite::vfs
