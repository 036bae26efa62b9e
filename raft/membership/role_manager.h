// Keeps the wanted number of voters and standbys while this node leads: asks the policy
// (raft/core/role_policy.h) about once a second, or at the next tick after a change, and makes the change that
// it names. One change at a time: the core refuses another one. It also tells the core the weights of the members,
// and which are slow. Loop thread.
#pragma once

#include <functional>
#include <map>
#include <set>

#include "raft/core/core.h"
#include "raft/core/role_policy.h"
#include "raft/membership/handshake_policy.h"
#include "raft/membership/replicas.h"
#include "raft/net/network.h"
#include "raft/node.h"

namespace dqlite::raft {

class RoleManager {
 public:
  // `has_trouble`: see MemberHealth. `delays_commits`: see ReadLeases::is_too_slow.
  RoleManager(Core& core, const net::Network& network, const HandshakePolicy& handshake,
              const NodeOptions& options, const Replicas& replicas, std::function<bool(NodeId)> has_trouble,
              std::function<bool(NodeId)> delays_commits)
      : core_(core),
        network_(network),
        handshake_(handshake),
        options_(options),
        replicas_(replicas),
        has_trouble_(std::move(has_trouble)),
        delays_commits_(std::move(delays_commits)) {}

  // `awaits_second_voter`: see Node::set_awaits_second_voter.
  void tick(bool awaits_second_voter);
  // Called in each iteration, so that the votes of leaving members move without a tick between the changes.
  void advance();

  // --- members that stop (raft/node/leaving.h) ---
  // Takes a member's notice. Returns kBusy while it must stay for a move of votes, kRefused if the members that stay will have no
  // majority without it, and otherwise ok.
  Status judge_leaving(NodeId id);
  [[nodiscard]] bool has_leaving_members() const { return !leaving_.empty(); }
  [[nodiscard]] std::set<NodeId> leaving_members() const;
  [[nodiscard]] bool is_staying(NodeId id) const;
  // True if a voter that may be staying has not answered this new leader yet.
  [[nodiscard]] bool has_unheard_voter() const;
  // The next three also work on a follower. True if another member holds a lock, and is not known to be leaving. Its node may be
  // unreachable for a moment, because it passes from a sidecar to the launcher.
  [[nodiscard]] bool has_staying_holder() const;
  // True if a leaving voter of any weight might be replaced.
  [[nodiscard]] bool has_spare_votes() const;
  [[nodiscard]] bool may_yield_own_vote() const;

  // Time for which a member has not answered this leader; 0 if this node does not lead.
  [[nodiscard]] uint64_t silent_ms(NodeId id) const;

 private:
  struct Notice {
    uint64_t boot_counter = 0;
    uint64_t first_ms = 0;
    uint64_t last_ms = 0;
    bool is_waiting = false;  // true if the last answer was kBusy
  };

  bool follow_leadership();
  void change_next_role(const std::vector<MemberHealth>& members, const RoleTargets& targets);
  [[nodiscard]] bool awaits_moves(NodeId id, const std::vector<MemberHealth>& members) const;
  [[nodiscard]] bool may_be_running(const PeerStatus& peer) const;
  [[nodiscard]] std::vector<MemberHealth> describe_all();
  [[nodiscard]] MemberHealth describe(const PeerStatus& peer);
  [[nodiscard]] uint64_t silent_ms(const PeerStatus& peer) const;

  Core& core_;
  const net::Network& network_;
  const HandshakePolicy& handshake_;
  const NodeOptions& options_;
  const Replicas& replicas_;
  const std::function<bool(NodeId)> has_trouble_;
  const std::function<bool(NodeId)> delays_commits_;
  uint64_t now_ms_ = 0;
  uint64_t next_ms_ = 0;
  Term term_ = 0;
  uint64_t elected_ms_ = 0;
  std::map<NodeId, uint64_t> answers_since_;  // members that answer, and since when
  std::map<NodeId, Notice> leaving_;
  uint64_t moves_from_ms_ = 0;
};

}  // namespace dqlite::raft
