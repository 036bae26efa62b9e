// Runs the leader's side of leases for one database, in one process. The decisions are those of the production code:
// WriteLock, FailoverGrace, admit_commit and Outcomes. This class replaces the threads and sockets of LeaseSession.
#pragma once

#include <functional>
#include <list>
#include <map>

#include "tests/sim/sim_host.h"
#include "vfs/access/lease_protocol.h"
#include "vfs/lock/failover_grace.h"
#include "vfs/lock/write_lock.h"

namespace dqlite::raft::sim {

namespace sharing = codec::sharing;

constexpr uint64_t kLeasedStream = UINT64_MAX;  // written under leases alone

// A database has few contents, which recur. So the base alone cannot keep a retried COMMIT out.
inline uint64_t content_after(EntryId newest) {
  return mix(newest.index, newest.term) % 3;
}

// Returns the product's times, but with a short lease, so that late COMMITs are frequent.
const vfs::LockTimings& sim_timings();

class SimLeaseServer {
 public:
  template <typename T>
  using Reply = std::function<void(Result<T>)>;

  SimLeaseServer(World& world, SimProcess& process);

  void acquire(const sharing::Acquire& request, Reply<sharing::Grant> reply);
  void release(uint64_t lease);
  void commit(const sharing::Commit& request, Reply<Index> reply);
  // Lets the sessions run. Called in each iteration of the loop.
  void serve_queue();

  // --- called by the state machine ---
  void applied(const Entry& entry);
  void installed(Index last) { outcomes_.skipped_to(last); }
  void decided(uint64_t write, const Result<Index>& outcome);

 private:
  struct Session : vfs::LockOwner {
    Reply<sharing::Grant> reply;
    sharing::Grant grant;  // without a lease while it is queued
    Deadline granted_at;
  };
  struct Proposed {
    Term term = 0;
    Reply<Index> reply;
  };

  [[nodiscard]] Deadline now() const;
  [[nodiscard]] bool is_drained() const;
  void follow_term();
  void end_sessions(const std::function<bool(const Session&)>& ends);
  void count(const sharing::Commit& request, const Result<Index>& admitted);

  World& world_;
  SimProcess& process_;
  Checks checks_;
  vfs::WriteLock lock_{sim_timings(), checks_};
  vfs::FailoverGrace grace_{sim_timings()};
  vfs::Outcomes outcomes_;
  Term term_ = 0;  // in which the process leads, or 0
  std::list<Session> sessions_;
  std::map<uint64_t, Proposed> proposed_;  // by write
};

}  // namespace dqlite::raft::sim
