// The links of this process to one other: the host of its node, or the leader. Each has a thread over there,
// so links are used again. A link has one owner at a time; the pointers are shared only so that a COMMIT can watch the
// link of its proposal. Any thread.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "codec/base/threads/mutex.h"
#include "vfs/link/link.h"
#include "vfs/lock/lock_timings.h"

namespace dqlite::vfs {

// Finds the other process. The extension implements this. Any thread.
class Dialer {
 public:
  virtual ~Dialer() = default;
  // Returns a number that rises whenever another process may have replaced it: the host generation, which rises by 1
  // before a new host replies to anybody, or the term of the leader (0 while none is known). Cheap.
  [[nodiscard]] virtual uint64_t peer() = 0;
  // Connects. A temporary failure (FailureClass) is retried soon, and a connection that is under way at
  // `deadline` continues for the next call. Other failures are the application's answer.
  virtual Result<std::unique_ptr<Link>> dial(Deadline deadline) = 0;
  // Says who does not answer, and what to do.
  [[nodiscard]] virtual std::string silence() = 0;
  // True if a link can stop carrying messages while both processes run, as after a change of either address.
  [[nodiscard]] virtual bool crosses_network() const { return false; }
  // False if this process cannot open the host's files by their paths any more, as after chroot().
  [[nodiscard]] virtual bool shares_paths() const { return true; }
};

class LinkPool {
 public:
  // `peer_check`: interval at which `receive` checks whether the other process was replaced.
  LinkPool(Dialer& dialer, const LockTimings& timings, Clock::duration peer_check)
      : dialer_(dialer), timings_(timings), peer_check_(peer_check) {}

  [[nodiscard]] Dialer& dialer() { return dialer_; }
  [[nodiscard]] bool is_current(const Link& link) { return link.peer == dialer_.peer(); }
  // Returns an idle link or a new one. kTimeout: nobody was there until `deadline`.
  Result<std::shared_ptr<Link>> take(Deadline deadline);
  // Waits for the next frame on `link`. Fails early if another process has replaced the one at its other end.
  Result<sharing::Frame> receive(Link& link, Deadline deadline);
  // True if `link` should be replaced, because nothing has arrived on it for too long. The other process must have owed
  // regular reports since `asked_at`, and the caller must have just tried to receive them.
  [[nodiscard]] bool is_silent(const Link& link, Deadline asked_at) const;
  // Takes back a link on which no answer is due.
  void put_back(std::shared_ptr<Link> link) noexcept;
  // Closes the idle links. Called when a link has failed, because they have probably failed in the same way.
  void clear();

  // Waits a moment before the next attempt: nothing tells when another process is ready.
  void pause(Deadline deadline) const;

 private:
  static constexpr size_t kMostIdle = 32;

  Dialer& dialer_;
  const LockTimings& timings_;
  const Clock::duration peer_check_;
  Mutex mutex_;
  std::vector<std::shared_ptr<Link>> idle_ DQLITE_GUARDED_BY(mutex_);
};

}  // namespace dqlite::vfs
