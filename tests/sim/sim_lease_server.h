// Runs the leader's side of leases for one database, in one process. The decisions are those of the production code:
// WriteLock, FailoverGrace, CommitTimer, promise_lock, admit_commit and Outcomes. This class replaces the threads and
// sockets of LeaseSession, and the Committer.
#pragma once

#include <functional>
#include <list>
#include <map>

#include "tests/sim/sim_link.h"
#include "vfs/access/lease_protocol.h"
#include "vfs/commit/committer.h"
#include "vfs/lock/failover_grace.h"

namespace dqlite::raft::sim {

class SimLeaseServer {
 public:
  using OnDecided = std::function<void(const Result<Index>&)>;
  struct Change {
    uint64_t transaction = 0;  // the checker's id
    Update update{};
    bool is_large = false;  // true if no Grant can carry it
    bool is_named = true;
    Micros sent_at = 0;  // of this attempt

    [[nodiscard]] bool is_empty() const { return update.before == update.after; }
  };

  SimLeaseServer(SimHost& host, SimProcess& process, SimDatabase& database)
      : host_(host), world_(host.world), process_(process), database_(database) {}

  // --- the messages of a link ---
  void acquire(const SimLink::Handle& link, const sharing::Acquire& request);
  void heartbeat(const SimLink::Handle& link);
  void release(const SimLink::Handle& link);
  // Unlike `release` and `commit`, this keeps a promised lock.
  void end_link(const SimLink::Handle& link);
  void propose_remote(const SimLink::Handle& link, const Change& change);
  void commit(const SimLink::Handle& link, const sharing::Commit& request, const Change& change);
  // Lets the sessions run. Called in each iteration of the loop.
  void serve_queue();
  // Ends the links that have a lease on this side only. Their clients do not notice.
  void break_links();

  // --- the leader's own writers ---
  // Returns false, and has no effect, if `base` is not the tip or `term` has ended.
  bool propose(const Change& change, const vfs::CommitMark& base, Term term, OnDecided on_decided,
               bool is_held = false);
  [[nodiscard]] bool has_overdue() const;
  [[nodiscard]] bool is_in_grace() const { return grace_.lasts(now()); }

  // --- called by the state machine, after SimDatabase ---
  void leadership_changed();
  void decided(uint64_t write, const Result<Index>& outcome);

 private:
  struct Session : vfs::LockOwner {
    SimLink::Handle link;
    bool takes_tip = false;
    sharing::Grant grant;  // without a lease while it is queued
    Deadline ends_at;      // unless the client is heard before
    Deadline reported_at;  // that it is queued
    Deadline arrived_at;   // these two are on the boot clock, which drifts
    Deadline promised_until;
    bool is_shut_down = false;
    size_t proposal_count = 0;
    Index owed = 0;  // see FreshnessChecker; as of its request
    std::shared_ptr<std::optional<bool>>
        is_confirmed;  // by the leader's read lease or a barrier; null until it asks
  };
  struct Proposed {
    Term term = 0;
    Deadline at;
    OnDecided on_decided;
  };

  [[nodiscard]] Deadline now() const { return now_in(world_); }
  Session* find(const SimLink::Handle& link);
  void end_sessions(const std::function<bool(const Session&)>& ends);
  void release_ended();
  bool confirm_read_lease(Session& session);
  void grant(Session& session);
  void promise(Session& session);
  void shut_down(const SimLink::Handle& link);
  void check();
  void count(const sharing::Commit& request, const Result<Index>& admitted);

  SimHost& host_;
  World& world_;
  SimProcess& process_;
  SimDatabase& database_;
  vfs::FailoverGrace grace_{sim_timings()};
  vfs::CommitTimer timer_{sim_timings().min_overdue};
  std::list<Session> sessions_;
  std::list<Session> ended_;               // these keep the lock until their promise ends
  std::map<uint64_t, Proposed> proposed_;  // by write
};

}  // namespace dqlite::raft::sim
