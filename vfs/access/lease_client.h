// Borrows write turns from one other process, the host or the leader, and has transactions committed there.
//
// Any thread. A thread of its own, `dqlite-loans`, tends the loans while there are any.
#pragma once

#include <condition_variable>
#include <memory>
#include <mutex>
#include <span>
#include <thread>
#include <vector>

#include "vfs/access/lease.h"
#include "vfs/access/write_access.h"

namespace dqlite::vfs {

class LeaseClient {
 public:
  // `idle`: see Lease::tend.
  LeaseClient(Dialer& dialer, const LockTimings& timings, Clock::duration idle = Clock::duration::max())
      : timings_(timings), links_(dialer, timings), idle_(idle) {}
  ~LeaseClient();
  LeaseClient(const LeaseClient&) = delete;
  LeaseClient& operator=(const LeaseClient&) = delete;

  [[nodiscard]] const LockTimings& timings() const { return timings_; }
  [[nodiscard]] LinkPool& links() { return links_; }

  // Returns the loan that the next writer of `access` will use, which may not be lent yet.
  std::shared_ptr<Lease> offer(WriteAccess& access, int timeout_ms);
  // Takes the loan out of the offers, for its transaction alone.
  void claim(const std::shared_ptr<Lease>& lease);
  // Ends the offer of `access`, if there is one.
  void cancel(const WriteAccess& access);
  // Gives the offer of `access` back if it is lent and nobody here has the local turn.
  void tend(const WriteAccess& access);

  // Returns a lease for a COMMIT that is sent again. It is claimed from the start.
  std::shared_ptr<Lease> lease_for_retry(const WriteAccess& access, int timeout_ms);
  // Returns a name that no other transaction has.
  Result<uint64_t> next_name();

 private:
  struct Offer {
    const WriteAccess* access = nullptr;
    std::shared_ptr<Lease> lease;
  };

  // These two require mutex_.
  std::shared_ptr<Lease> make_lease(sharing::Acquire request, BlockingWriteLock* local);
  std::shared_ptr<Lease> offered(const WriteAccess& access);
  void run();
  void tend_all(std::unique_lock<std::mutex>& lock);

  const LockTimings& timings_;
  LinkPool links_;
  const Clock::duration idle_;
  std::mutex mutex_;  // guards what follows
  std::condition_variable needed_;
  std::vector<Offer> offers_;
  std::vector<std::weak_ptr<Lease>> leases_;
  uint64_t name_ = 0;  // the last one
  bool is_resting_ = false;
  bool is_ending_ = false;
  std::thread thread_;
};

}  // namespace dqlite::vfs
