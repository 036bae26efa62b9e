// Checks the guarantee of the read leases (raft/reads/README.md): a member with a valid lease has applied every entry whose COMMIT
// has returned anywhere. That is checked whenever either side changes, so it covers each read that could have begun.
//
// A COMMIT that returns just after the disks of a majority have reverted counts only after kReadLeaseTime. Nothing else is exempt.
#pragma once

#include <map>

#include "codec/read_lease.h"
#include "tests/sim/invariant_checker.h"

namespace dqlite::raft::sim {

constexpr Micros kLeaseTime = std::chrono::microseconds(codec::kReadLeaseTime).count();

class FreshnessChecker {
 public:
  FreshnessChecker(InvariantChecker& checker, Timeline& timeline) : checker_(checker), timeline_(timeline) {}

  // Called after each event of a host. `valid_until`: the end of its lease, in true time.
  void note_lease(int host, Micros valid_until, Index applied);
  void commit_returned(Index index);
  // Returns the newest entry that a read must see if it begins now.
  [[nodiscard]] Index owed() const { return owed_; }
  void check_read(int host, const char* what, Index seen, Index owed_at_start);

  // Called when the entries behind `kept` are gone from all disks.
  void lose(Index kept);
  [[nodiscard]] uint64_t losses() const { return losses_; }

  // Returns true if no leader has committed as far as this follower.
  bool note_commit(Index commit, bool leads);

 private:
  struct Lease {
    Micros valid_until = 0;
    Index applied = 0;
  };

  void owe(Index index);
  void check(int host, const Lease& lease);

  InvariantChecker& checker_;
  Timeline& timeline_;
  std::map<int, Lease> leases_;
  Index owed_ = 0;
  Index leaders_commit_ = 0;
  Micros suspended_until_ = 0;
  uint64_t losses_ = 0;
};

}  // namespace dqlite::raft::sim
