// Hands proposals to the core, and their outcomes to the applier. A proposal that is too large is refused, and one
// for which the Raft log has no space waits until the log has dropped what it can. Loop thread.
#pragma once

#include <utility>
#include <vector>

#include "raft/core/core.h"
#include "raft/pipeline/applier.h"
#include "raft/pipeline/compactor.h"
#include "raft/pipeline/disk_space_monitor.h"

namespace dqlite::raft {

class Proposer {
 public:
  Proposer(Core& core, Applier& applier, DiskSpaceMonitor& space, Compactor& compactor)
      : core_(core), applier_(applier), space_(space), compactor_(compactor) {}

  void propose(Origin origin, Proposal proposal);
  void handle_outcome(const ProposalOutcome& outcome);
  // Called when the node fails or stops. The applier tells the state machine.
  void forget_waiting() { waiting_.clear(); }

 private:
  void admit_waiting();
  void propose_to_core(Origin origin, Proposal proposal);

  Core& core_;
  Applier& applier_;
  DiskSpaceMonitor& space_;
  Compactor& compactor_;
  std::vector<std::pair<Origin, Proposal>> waiting_;  // for space; each may depend on the one before
};

}  // namespace dqlite::raft
