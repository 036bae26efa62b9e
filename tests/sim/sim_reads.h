// The readers of one process, and its COMMITs that wait for the readers of other members. They use the production read leases.
//
// This class replaces the threads that block in ReadCheck, LeaseSession::confirm_read_lease, Node::read_barrier and
// Node::await_readers, and it replaces ReadLeaseView, which reads the real clock.
#pragma once

#include <functional>
#include <list>

#include "raft/node/member_runtime.h"
#include "tests/sim/sim_host.h"

namespace dqlite::raft::sim {

class SimReads {
 public:
  using Confirmed = std::function<void(bool is_confirmed)>;
  using Returned = std::function<void(bool is_released)>;

  SimReads(SimHost& host, SimProcess& process) : host_(host), world_(host.world), process_(process) {}

  // Begins a fresh read, under the lease or with a barrier. `done` may be called at once.
  void read(Confirmed done = {});
  // Begins a fresh read with a barrier, even under a lease.
  void begin_barrier(Confirmed done = {});
  [[nodiscard]] bool has_lease() const;
  // True if the lease confirms a write transaction without changes that has a lock of `term`.
  [[nodiscard]] bool confirms(Term term) const;

  void announce_commit();
  // Lets the COMMIT of a committed entry return when that is released, or after kReadLeaseTime.
  void await_readers(Index index, Returned done = {});
  // Commits a transaction without changes, which may have seen any applied entry.
  void commit_unchanged();
  // Does the same for one that has seen the entries up to `index`, as CommitGroup::confirm_leadership does at its end.
  void commit_unchanged(Index index, Returned done);
  [[nodiscard]] bool has_waiting_commits() const { return !commits_.empty(); }

  // Called after each event of the process.
  void advance();
  // Tells the checkers of the present lease.
  void note_lease();

 private:
  struct Barrier {
    Index committed_before = 0;
    uint64_t losses_before = 0;  // see FreshnessChecker::lose
    Micros ends_at = 0;
    Confirmed done;
    IndexCompletion asked;
    std::optional<Result<Index>> index{};
  };
  struct Commit {
    Index index = 0;
    Micros ends_at = 0;
    Returned done;
  };

  [[nodiscard]] codec::ReadLease& lease() const;
  [[nodiscard]] Index applied() const;
  [[nodiscard]] Micros now() const { return world_.timeline.now(); }
  [[nodiscard]] Deadline confirms_until() const;
  void count_idle_return();
  bool try_end(Barrier& barrier);
  bool try_end(const Commit& commit);

  SimHost& host_;
  World& world_;
  SimProcess& process_;
  std::list<Barrier> barriers_;
  std::list<Commit> commits_;
  Index seen_commit_ = 0;
  Deadline read_at_{};  // these two are on the boot clock
  Deadline seen_valid_until_{};
};

// Makes the processes of a host read again and again for some time.
void keep_reading(SimHost& host, Micros interval, Micros duration);

}  // namespace dqlite::raft::sim
