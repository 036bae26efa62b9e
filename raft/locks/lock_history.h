// What a node remembers about where each lock's program ran last. Its launchers' claims carry this to the leader, because the
// configuration forgets a holder at its release. It affects only the order of waiters, so losing it is safe.
//
// Pure. The owner stores `text`, which has the name, member, epoch and `comes_last` of each lock: "default 2 17 0 migrate 3 12 1".
#pragma once

#include <map>
#include <string>

#include "codec/cluster_lock.h"

namespace dqlite::raft {

class LockHistory {
 public:
  LockHistory() = default;
  // Ignores a malformed rest of the text.
  explicit LockHistory(const std::string& stored);

  // Takes a request of a launcher on the member `self`, and sets its `last_run`.
  void handle_request(codec::LockRequest& request, uint64_t self);
  // Takes the leader's answer.
  void handle_view(const codec::LockView& lock);
  [[nodiscard]] std::string text() const;

 private:
  void note(const std::string& name, codec::LastRun run);

  std::map<std::string, codec::LastRun> runs_;  // by name
};

}  // namespace dqlite::raft
