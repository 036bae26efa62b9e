// Keeps the wanted number of voters and standbys while this node leads: asks the policy
// (raft/core/role_policy.h) about once a second, or at the next tick after a change, and makes the change that
// it names. One change at a time: the core refuses another one. It also tells the core the weights of the members.
// Loop thread.
#pragma once

#include <functional>
#include <map>

#include "raft/core/core.h"
#include "raft/core/role_policy.h"
#include "raft/membership/handshake_policy.h"
#include "raft/membership/replicas.h"
#include "raft/node.h"

namespace dqlite::raft {

class RoleManager {
 public:
  // `has_trouble`: see MemberHealth.
  RoleManager(Core& core, const HandshakePolicy& handshake, const NodeOptions& options,
              const Replicas& replicas, std::function<bool(NodeId)> has_trouble)
      : core_(core),
        handshake_(handshake),
        options_(options),
        replicas_(replicas),
        has_trouble_(std::move(has_trouble)) {}

  // `expects_joiner`: a member was just removed to make room for a new node. A second voter keeps its
  // vote then, so that COMMITs stay on two disks while that node catches up.
  void tick(bool expects_joiner);
  // True if this node should ask the leader for `yield_vote` before it exits.
  [[nodiscard]] bool may_yield_own_vote() const;
  // Treats a voter that is about to exit as silent until its next start, so that the policy replaces it without a grace
  // period. Returns ok when that is committed, kBusy until then, and kRefused if no standby can take the vote.
  Status yield_vote(NodeId id);
  // Time for which a member has not answered this leader; 0 if this node does not lead.
  [[nodiscard]] uint64_t silent_ms(NodeId id) const;

 private:
  [[nodiscard]] MemberHealth describe(const PeerStatus& peer);
  [[nodiscard]] uint64_t silent_ms(const PeerStatus& peer) const;

  Core& core_;
  const HandshakePolicy& handshake_;
  const NodeOptions& options_;
  const Replicas& replicas_;
  const std::function<bool(NodeId)> has_trouble_;
  uint64_t now_ms_ = 0;
  uint64_t next_ms_ = 0;
  Term term_ = 0;
  uint64_t elected_ms_ = 0;
  std::map<NodeId, uint64_t> answers_since_;  // members that answer, and since when
  std::map<NodeId, uint64_t> exiting_;        // the boot counters of the starts that have yielded their votes
};

}  // namespace dqlite::raft
