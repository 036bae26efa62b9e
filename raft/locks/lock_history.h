// What a node remembers about where each lock's program ran last. Its launchers' claims carry this to the leader, because the
// configuration forgets a holder at its release.
//
// It also remembers the releases that no leader has confirmed. The last machine of a cluster to stop has no majority for its release,
// and the next start would otherwise wait for the lock to expire. Losing any of this is safe.
//
// Pure. The owner stores `text`, which has the name, member, epoch and `comes_last` of each lock: "default 2 17 0 migrate 3 12 1".
// The claim of each such release follows, as in " ! 7731".
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "codec/cluster_lock.h"

namespace dqlite::raft {

class LockHistory {
 public:
  LockHistory() = default;
  // Ignores a malformed rest of the text.
  explicit LockHistory(const std::string& stored);

  // Takes a request of a launcher on the member `self`, and sets its `last_run`.
  void handle_request(codec::LockRequest& request, uint64_t self);
  // Takes the leader's answer to that request. Returns a release that the caller should send to the leader again.
  std::optional<codec::LockRequest> handle_view(const codec::LockRequest& request,
                                                const codec::LockView& lock);
  [[nodiscard]] std::string text() const;

 private:
  void note(const std::string& name, codec::LastRun run);

  std::map<std::string, codec::LastRun> runs_;  // by name
  std::vector<uint64_t> unconfirmed_releases_;  // their claims, the oldest first
};

}  // namespace dqlite::raft
