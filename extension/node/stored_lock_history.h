// Keeps a raft::LockHistory among the remembered parameters. Any thread. Only `save` waits for the disk, so a renewal never does.
#pragma once

#include <string>

#include "codec/base/threads/mutex.h"
#include "extension/node/start/remembered_parameters.h"
#include "raft/locks/lock_history.h"

namespace dqlite::extension {

class StoredLockHistory {
 public:
  void load(const RememberedParameters& remembered);
  // See raft::LockHistory for these two.
  void handle_request(codec::LockRequest& request, uint64_t self);
  std::optional<codec::LockRequest> handle_view(const codec::LockRequest& request,
                                                const codec::LockView& lock);
  // True if no launcher on this machine has seen a run.
  bool is_empty() { return text().empty(); }
  // Stores the history if it has changed. After a failure, the next call retries.
  void save(ParameterWriter& writer);

 private:
  std::string text();

  Mutex save_mutex_;  // orders the writes; taken before `mutex_`
  std::string saved_ DQLITE_GUARDED_BY(save_mutex_);
  Mutex mutex_;
  raft::LockHistory history_ DQLITE_GUARDED_BY(mutex_);
};

}  // namespace dqlite::extension
