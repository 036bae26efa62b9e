#include "tests/sim/freshness_checker.h"

#include <algorithm>
#include <string>

namespace dqlite::raft::sim {

void FreshnessChecker::note_lease(int host, Micros valid_until, Index applied) {
  check(host, leases_[host] = {valid_until, applied});
}

void FreshnessChecker::commit_returned(Index index) {
  if (timeline_.now() >= suspended_until_) return owe(index);

  timeline_.after(kLeaseTime, [this, index, losses = losses_] {
    if (losses == losses_) owe(index);
  });
}

void FreshnessChecker::owe(Index index) {
  if (index <= owed_) return;

  owed_ = index;
  for (const auto& [host, lease] : leases_) check(host, lease);
}

void FreshnessChecker::check(int host, const Lease& lease) {
  if (timeline_.now() < lease.valid_until) check_read(host, "lease", lease.applied, owed_);
}

void FreshnessChecker::check_read(int host, const char* what, Index seen, Index owed_at_start) {
  if (seen >= owed_at_start) return;

  checker_.fail("freshness: the " + std::string(what) + " of h" + std::to_string(host) +
                " allows a read at entry " + std::to_string(seen) + ", after the COMMIT of entry " +
                std::to_string(owed_at_start));
}

void FreshnessChecker::lose(Index kept) {
  owed_ = std::min(owed_, kept);
  losses_++;
  suspended_until_ = timeline_.now() + kLeaseTime;
}

bool FreshnessChecker::note_commit(Index commit, bool leads) {
  if (leads) leaders_commit_ = std::max(leaders_commit_, commit);
  return commit > leaders_commit_;
}

}  // namespace dqlite::raft::sim
