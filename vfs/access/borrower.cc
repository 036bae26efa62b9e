#include "vfs/access/borrower.h"

#include <algorithm>
#include <new>
#include <utility>

#include "codec/base/thread.h"

namespace dqlite::vfs {
namespace {

constexpr std::chrono::milliseconds kTendInterval{25};

}  // namespace

Borrower::~Borrower() {
  {
    std::lock_guard lock(mutex_);
    is_ending_ = true;
    needed_.notify_all();
  }
  if (thread_.joinable()) thread_.join();
}

std::shared_ptr<Loan> Borrower::make_loan(sharing::Take request, WriteTurn* local) {
  if (!thread_.joinable()) thread_ = base::start_thread("dqlite-loans", [this] { run(); });
  auto loan = std::make_shared<Loan>(links_, std::move(request), local);
  loans_.push_back(loan);
  if (std::exchange(is_resting_, false)) needed_.notify_all();
  return loan;
}

std::shared_ptr<Loan> Borrower::offered(const WriteAccess& access) {
  const auto found = std::find_if(offers_.begin(), offers_.end(),
                                  [&](const Offer& offer) { return offer.access == &access; });
  return found == offers_.end() ? nullptr : found->loan;
}

std::shared_ptr<Loan> Borrower::offer(WriteAccess& access, int timeout_ms, bool is_early) {
  std::lock_guard lock(mutex_);
  if (std::shared_ptr<Loan> loan = offered(access)) return loan;
  sharing::Take request{.database = access.name(),
                        .timeout_ms = static_cast<uint32_t>(timeout_ms),
                        .is_early = is_early ? 1U : 0U};
  offers_.push_back({&access, make_loan(std::move(request), &access.turn())});
  return offers_.back().loan;
}

void Borrower::claim(const std::shared_ptr<Loan>& loan) {
  loan->claim();
  std::lock_guard lock(mutex_);
  std::erase_if(offers_, [&](const Offer& offer) { return offer.loan == loan; });
}

void Borrower::withdraw(const WriteAccess& access) {
  std::shared_ptr<Loan> loan;  // ends after the mutex is released
  std::lock_guard lock(mutex_);
  loan = offered(access);
  std::erase_if(offers_, [&](const Offer& offer) { return offer.loan == loan; });
}

void Borrower::tend(const WriteAccess& access) {
  std::unique_lock lock(mutex_);
  const std::shared_ptr<Loan> loan = offered(access);
  lock.unlock();
  try {
    if (loan != nullptr) loan->tend(idle_);
  } catch (const std::bad_alloc&) {
    // The thread does it later.
  }
}

// Rests only after an interval without any loan, so that a steady writer need not wake it.
void Borrower::run() {
  std::unique_lock lock(mutex_);
  for (Deadline tended = Clock::now(); !is_ending_;) {
    tends_at_ = tended + kTendInterval;
    if (early_until_ > tended) tends_at_ = std::min(tends_at_, early_until_);
    if (needed_.wait_until(lock, tends_at_) == std::cv_status::no_timeout) continue;
    is_resting_ = loans_.empty();
    needed_.wait(lock, [this] { return is_ending_ || !is_resting_; });
    tended = Clock::now();
    tend_all(lock);
  }
}

void Borrower::tend_all(std::unique_lock<std::mutex>& lock) {
  std::erase_if(offers_,
                [](const Offer& offer) { return offer.loan.use_count() == 1 && offer.loan->is_idle(); });
  std::erase_if(loans_, [](const std::weak_ptr<Loan>& loan) { return loan.expired(); });
  for (size_t i = 0, count = loans_.size(); i < count; i++) {
    std::shared_ptr<Loan> loan = loans_[i].lock();
    lock.unlock();
    try {
      if (loan != nullptr) loan->tend(idle_);
    } catch (const std::bad_alloc&) {
      // The next interval tries again.
    }
    loan.reset();
    lock.lock();
  }
}

}  // namespace dqlite::vfs
