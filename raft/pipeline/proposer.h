// The way of a proposal into the Raft log, on this member or through the leader. Loop thread.
#pragma once

#include <map>
#include <unordered_map>
#include <utility>
#include <vector>

#include "codec/base/clock.h"
#include "raft/core/core.h"
#include "raft/loop/completion.h"
#include "raft/loop/event_loop.h"
#include "raft/net/network.h"
#include "raft/pipeline/applier.h"
#include "raft/pipeline/compactor.h"
#include "raft/pipeline/disk_space_monitor.h"

namespace dqlite::raft {

// Hands proposals to the core, and their outcomes to the applier. A proposal that is too large is refused, and one
// for which the Raft log has no space waits until the log has grown, and dropped what it can.
class Proposer {
 public:
  Proposer(Core& core, Applier& applier, DiskSpaceMonitor& space, Compactor& compactor)
      : core_(core), applier_(applier), space_(space), compactor_(compactor) {}

  void propose(Origin origin, Proposal proposal);
  void handle_outcome(const ProposalOutcome& outcome);
  // Called when the node fails or stops. The applier tells the state machine.
  void forget_waiting() { waiting_.clear(); }

 private:
  bool must_wait_for_space(size_t size);
  void admit_waiting();
  void propose_to_core(Origin origin, Proposal proposal);

  Core& core_;
  Applier& applier_;
  DiskSpaceMonitor& space_;
  Compactor& compactor_;
  std::vector<std::pair<Origin, Proposal>> waiting_;  // for space; each may depend on the one before
};

// Forwards commands that depend on no earlier entry, so that any leader may propose them
// (Node::propose_anywhere). Both sides are here: this node's commands go to the leader, and those of other
// members are taken while this node leads.
//
// A command is tried again as long as it certainly had no effect. If its outcome is not known, because the
// link to the leader broke after the command was sent, the caller is told so, and the command is not
// repeated.
class Forwarder {
 public:
  Forwarder(Core& core, net::Network& network, const EventLoop& loop, Proposer& proposer)
      : core_(core), network_(network), loop_(loop), proposer_(proposer) {}

  // Takes the payload, the ended stream and the first fence of `proposal`.
  void begin(Proposal proposal, Deadline deadline, IndexCompletion completion);
  void handle_request(net::ConnectionId from, net::ForwardRequest request);
  void handle_reply(NodeId from, const net::ForwardReply& reply);
  void handle_link_lost(NodeId peer);
  // Called with the outcome of a proposal that was made under `ticket`.
  void decided(uint64_t ticket, const Result<Index>& outcome);
  // Tries waiting commands again, and ends those that are past their deadline. Called once per tick.
  void try_waiting();
  void fail_all(const Status& reason);

 private:
  struct Command {
    Proposal proposal;
    Deadline deadline;
    IndexCompletion completion;
    NodeId sent_to = 0;     // leader that has it; 0: none
    bool proposed = false;  // to this node's own core
    Status last_refusal;
  };
  struct Guest {
    net::ConnectionId from = 0;
    uint64_t request_id = 0;
  };

  void try_now(uint64_t id, Command& command);
  void finish(uint64_t id, const Result<Index>& outcome);
  void refused(uint64_t id, const Result<Index>& outcome);

  Core& core_;
  net::Network& network_;
  const EventLoop& loop_;
  Proposer& proposer_;
  uint64_t next_id_ = 1;
  std::map<uint64_t, Command> commands_;        // by ticket, which is also the request id
  std::unordered_map<uint64_t, Guest> guests_;  // commands of other members, by ticket
};

}  // namespace dqlite::raft
