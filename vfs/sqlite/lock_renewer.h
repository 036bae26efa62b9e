// Renews the locks of all connections of this process on the thread `dqlite-locks`, and releases them when the process exits.
//
// No other thread can do that, because a guest has none that may wait for the leader. The thread starts with the first claim. Any thread.
#pragma once

#include <map>
#include <set>

#include "codec/base/clock.h"
#include "codec/base/threads/mutex.h"
#include "codec/base/threads/worker.h"

namespace dqlite::vfs {

class LockClaim;

class LockRenewer {
 public:
  static LockRenewer& of_process();

  // Fails if the system refuses a thread.
  Status start() { return worker_.try_start(); }
  void add(LockClaim& claim);
  // Returns when no other thread uses the claim any more.
  void remove(LockClaim& claim);
  // Called when the process exits. The locks that remain at `deadline` expire.
  void release_all(Deadline deadline);

 private:
  // Keeps `remove` waiting as long as it lives.
  class Use;

  Deadline renew_next();

  Mutex mutex_;
  Condition use_ended_;
  std::map<LockClaim*, Deadline> due_at_ DQLITE_GUARDED_BY(mutex_);
  std::multiset<LockClaim*> in_use_ DQLITE_GUARDED_BY(mutex_);
  base::Worker worker_{"dqlite-locks", [this] { return renew_next(); }};
};

}  // namespace dqlite::vfs
