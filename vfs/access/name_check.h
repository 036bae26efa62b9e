// Lets a node learn of the databases that were just created or dropped on other members, before a name is looked up.
//
// The open of a known database must work without a majority, so it waits only briefly. That cannot cause a stale read, because each
// snapshot is confirmed again (vfs/sqlite/read_check.h). Any thread but those that apply the Raft log.
#pragma once

#include <algorithm>

#include "vfs/access/node_access.h"
#include "vfs/commit/read_lease_view.h"

namespace dqlite::vfs {

// The limit of a read barrier whose caller goes on without an answer. It does not wait for an election.
class BriefWait {
 public:
  BriefWait(StateAccess& state, std::chrono::milliseconds timeout)
      : state_(state), deadline_(Clock::now() + std::min(timeout, kLongest)) {}

  [[nodiscard]] Deadline deadline() const { return deadline_; }
  [[nodiscard]] bool is_over() const {
    return state_.read_lease().leaderless_time().has_value() || Clock::now() >= deadline_;
  }

 private:
  // A longer wait would delay an open and dqlite_status on a node that is cut off.
  static constexpr std::chrono::milliseconds kLongest{500};

  StateAccess& state_;
  const Deadline deadline_;
};

// Called for a reader that has a database. Costs nothing under a valid read lease, and does not wait for an election.
void refresh_names(const DatabaseAccess& access, ReadMode mode, int timeout_ms);

// Called before a name is reported as missing. Waits and fails like a read. Does nothing in a guest.
Status refresh_missing_name(NodeAccess& node, ReadMode mode, int timeout_ms);

}  // namespace dqlite::vfs
