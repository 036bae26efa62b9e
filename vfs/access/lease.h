// The write lock of one database, leased from another process. It runs a LeaseState for threads: it adds the clock, a
// link and mutexes, and reports failures as events. Methods without a comment are those of lease_state.h.
//
// The holder of the local write lock calls `await`. The LeaseClient's thread calls `maintain`.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <utility>

#include "codec/base/threads/mutex.h"
#include "vfs/access/lease_state.h"
#include "vfs/access/write_access.h"
#include "vfs/link/link_pool.h"

namespace dqlite::vfs {

class Lease {
  // Calls a method of the state under its mutex.
  template <typename Method, typename... Arguments>
  auto call(Method method, Arguments&&... arguments) {
    MutexLock lock(state_mutex_);
    return (state_.*method)(std::forward<Arguments>(arguments)...);
  }

 public:
  Lease(LinkPool& links, const LockTimings& timings, WriteAccess& access, sharing::Acquire request,
        LeaseState state)
      : links_(links),
        timings_(timings),
        access_(access.shared_from_this()),
        request_(std::move(request)),
        state_(std::move(state)) {}
  ~Lease() { send(state_.end()); }
  Lease(const Lease&) = delete;
  Lease& operator=(const Lease&) = delete;

  // --- these use the link, and so wait for a running `await` ---
  // Waits until the lease is granted, by whichever process is the server by then. kTimeout: not yet.
  Result<sharing::Grant> await(Deadline deadline);
  // Returns the grant, without the proposals. Its `lease` is 0 if the lease is known to have ended.
  [[nodiscard]] sharing::Grant grant();
  // Sends a proposal, and releases the lease unless its round continues with a next writer. Returns false if nothing was
  // sent. Otherwise the leader may have the proposal, and `link` can be watched.
  bool propose(const sharing::Proposal& proposal, const TipDigest& after, std::weak_ptr<Link>& link);
  // Releases the lease unless its round continues with a next writer.
  void pass_on();
  void pass_to_guest();
  // Makes `maintain` call `touch` whenever `was_active` returns true. That function must not block. When this call
  // returns, the previous function is not running.
  void watch(std::function<bool()> was_active);
  // Returns the link for a COMMIT, which ends the lease. Null if it has ended already.
  std::shared_ptr<Link> take_link();

  // --- these never block ---
  // Calls LeaseState::tick, unless `await` is running.
  void maintain();
  void begin_round(const sharing::Grant& adopted, size_t transactions) {
    call(&LeaseState::begin_round, adopted, transactions);
  }
  void claim() { call(&LeaseState::claim); }
  void unclaim(Deadline wanted_until) { call(&LeaseState::unclaim, wanted_until); }
  void end_promise() { call(&LeaseState::end_promise); }
  void touch() { call(&LeaseState::touch); }
  void set_idle_timeout(uint32_t idle_ms) { call(&LeaseState::set_idle_timeout, idle_ms); }
  void finish() { call(&LeaseState::finish, Clock::now()); }
  [[nodiscard]] LeasePhase phase() { return call(&LeaseState::phase); }
  [[nodiscard]] std::shared_ptr<const sharing::Grant> unadopted_tip() {
    return call(&LeaseState::unadopted_tip);
  }
  [[nodiscard]] bool holds(const TipDigest& base) { return call(&LeaseState::holds, base, boot_time()); }
  [[nodiscard]] Deadline held_until() { return call(&LeaseState::held_until); }
  [[nodiscard]] TipDigest tip() { return call(&LeaseState::tip); }
  [[nodiscard]] bool has_proposed() { return call(&LeaseState::has_proposed); }
  [[nodiscard]] Deadline asked_at() { return call(&LeaseState::asked_at); }
  [[nodiscard]] Deadline granted_at() { return call(&LeaseState::granted_at); }
  [[nodiscard]] Deadline awaited_until() { return call(&LeaseState::awaited_until); }

 private:
  Result<sharing::Grant> await_grant(Deadline deadline) DQLITE_REQUIRES(link_mutex_);
  Status send_request(Deadline deadline) DQLITE_REQUIRES(link_mutex_);
  Status receive_reply(Deadline deadline) DQLITE_REQUIRES(link_mutex_);
  Status handle_reply(const sharing::Frame& frame) DQLITE_REQUIRES(link_mutex_);
  // Also sends what is queued on the link. Returns false if that has failed, which closes the link.
  bool send(const LeaseState::Output& output, Clock::duration timeout = {}) noexcept
      DQLITE_REQUIRES(link_mutex_);
  [[nodiscard]] bool has_usable_link() DQLITE_REQUIRES(link_mutex_);
  [[nodiscard]] bool has_next_writer() const { return access_->write_lock().queue_size().waiting != 0; }
  void lose_link() DQLITE_REQUIRES(link_mutex_);

  LinkPool& links_;
  const LockTimings& timings_;
  const std::shared_ptr<WriteAccess> access_;
  const sharing::Acquire request_;

  // Held while `await` waits, and for every event that can give the state a link or take it away.
  Mutex link_mutex_;
  std::shared_ptr<Link> link_ DQLITE_GUARDED_BY(link_mutex_);  // null in the phases idle and connecting
  std::string reason_ DQLITE_GUARDED_BY(link_mutex_);          // why the server lets the request wait
  Deadline requested_at_ DQLITE_GUARDED_BY(link_mutex_);       // when the request was sent on `link_`
  std::function<bool()> was_active_ DQLITE_GUARDED_BY(link_mutex_);
  Mutex state_mutex_;  // nothing else is locked under it
  LeaseState state_ DQLITE_GUARDED_BY(state_mutex_);
};

}  // namespace dqlite::vfs
