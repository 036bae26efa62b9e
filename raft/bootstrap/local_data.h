// What founding and joining need to know about files that the state machine has not taken in yet.
//
// The founder *reserves* the names of all machines' files, and every node that joins receives the reservations. Both are
// durable before the node is a member. So no member takes such a name for unused, whichever machines are down.
#pragma once

#include <optional>
#include <vector>

#include "codec/base/status.h"
#include "raft/bootstrap/data_summary.h"

namespace dqlite::raft {

class LocalData {
 public:
  virtual ~LocalData() = default;

  // --- a node without a cluster; loop thread, must not wait ---
  // Returns null while the summary is being made.
  virtual SharedSummary summary() = 0;
  // Later summaries must have the checksums of the shared names. No undecided name may be in the cluster's first state.
  virtual void note_comparison(const DataComparison& comparison) = 0;
  // Returns what a member's `admit` needs to know. No request to join is sent while this is unset.
  // `was_left_out`: a machine of this node's list has founded the cluster without asking this node.
  virtual std::optional<Bytes> introduction(bool was_left_out) = 0;
  // Called when `admit` has refused this node, before Node::join returns that error.
  virtual void not_admitted() = 0;

  // --- a member; loop thread, must not wait ---
  // kBusy: the node that wants to join should ask again. Any other error refuses it.
  virtual Status admit(ByteView introduction) = 0;
  // Returns null if there are none.
  virtual SharedBytes reservations() = 0;

  // --- reader thread; each replaces the earlier reservations, durably ---
  virtual Status reserve(const std::vector<MachineData>& machines) = 0;
  virtual Status receive_reservations(const SharedBytes& reservations) = 0;
};

}  // namespace dqlite::raft
