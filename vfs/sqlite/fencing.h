// The locks whose fences a change must carry: that of the program under `dqlite-run --single`, and those of its connection.
// Exists during one call of SQLite, on its thread.
#pragma once

#include <vector>

#include "vfs/sqlite/lock_claim.h"

namespace dqlite::vfs {

struct Fencing {
  codec::Fence of_run{};
  std::vector<LockClaim*> claims{};

  // Ignores null.
  void add(LockClaim* claim) {
    if (claim != nullptr) claims.push_back(claim);
  }

  // The run's fence is the first, because some changes carry only one.
  [[nodiscard]] codec::Fences fences() const {
    codec::Fences all{of_run};
    for (const LockClaim* claim : claims) all.add(claim->fence());
    return all;
  }

  // Returns `outcome`, reworded if the fence of a connection's lock has caused it.
  [[nodiscard]] Status explain(Status outcome) const {
    if (outcome.is_ok()) return outcome;

    for (LockClaim* claim : claims) outcome = claim->explain(outcome);
    return outcome;
  }
};

}  // namespace dqlite::vfs
