// Runs the leader's side of leases for one database, in one process. The decisions are those of the production code:
// WriteLock, FailoverGrace, CommitTimer, admit_commit and Outcomes. This class replaces the threads and sockets of
// LeaseSession, and the Committer.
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
  };

  // `is_older_version`: it knows no proposals of followers.
  SimLeaseServer(World& world, SimProcess& process, SimDatabase& database, bool is_older_version)
      : world_(world), process_(process), database_(database), is_older_version_(is_older_version) {}

  // --- the messages of a link ---
  void acquire(const SimLink::Handle& link, const sharing::Acquire& request);
  void heartbeat(const SimLink::Handle& link);
  void release(const SimLink::Handle& link);
  void propose_remote(const SimLink::Handle& link, const Change& change);
  void commit(const SimLink::Handle& link, const sharing::Commit& request, const Change& change);
  // Lets the sessions run. Called in each iteration of the loop.
  void serve_queue();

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
  bool confirm_read_lease(Session& session);
  void grant(Session& session);
  void shut_down(const SimLink::Handle& link);
  void check();
  void count(const sharing::Commit& request, const Result<Index>& admitted);

  World& world_;
  SimProcess& process_;
  SimDatabase& database_;
  const bool is_older_version_;
  vfs::FailoverGrace grace_{sim_timings()};
  vfs::CommitTimer timer_{sim_timings().min_overdue};
  std::list<Session> sessions_;
  std::map<uint64_t, Proposed> proposed_;  // by write
};

}  // namespace dqlite::raft::sim
