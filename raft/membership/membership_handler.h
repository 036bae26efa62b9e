// Leader's side of a membership change that a user asked for (Node::change_members): hands it to the core,
// and answers when it is committed or, for a transfer of leadership, when the next leader is known.
//
// No request waits here for a better moment. What may succeed later is refused with a temporary code, and the
// client repeats it (raft/membership/member_client.h). A change that would leave the cluster without a living
// majority is refused before the core sees it. Loop thread.
//
// A transfer from the only voter to a standby moves the vote: the standby gets a second vote, takes leadership, and demotes its
// predecessor when the client repeats the request. After a failure in between, the role policy demotes the voter that is not the leader.
// The configuration marks such a move, because two voters otherwise both keep their votes.
#pragma once

#include <functional>
#include <vector>

#include "raft/core/core.h"
#include "raft/core/role_policy.h"
#include "raft/membership/feature_levels.h"
#include "raft/membership/replicas.h"
#include "raft/membership/role_manager.h"
#include "raft/net/network.h"
#include "raft/node.h"

namespace dqlite::raft {

class MembershipHandler {
 public:
  using Answer = std::function<void(const net::MemberReply&)>;

  // `answer_here` takes the answers to this node's own requests.
  MembershipHandler(Core& core, net::Network& network, const RoleTargets& targets, FeatureLevels& levels,
                    const Replicas& replicas, RoleManager& roles, Answer answer_here)
      : core_(core),
        network_(network),
        targets_(targets),
        levels_(levels),
        replicas_(replicas),
        roles_(roles),
        answer_here_(std::move(answer_here)) {}

  // `from`: 0 for this node itself. The answer may come before this returns.
  void handle(net::ConnectionId from, const net::MemberRequest& request);
  // Transfers leadership to an up-to-date voter, for a reason of this node's own.
  void hand_over();
  // Ok if the other voters have a living majority.
  [[nodiscard]] Status check_majority_without(NodeId id) const;
  // Takes the outcome of a transfer that the core had begun.
  void transfer_ended(const Status& outcome);
  // Answers the requests whose change is committed. Called once per iteration.
  void answer_committed();

 private:
  struct Asker {
    net::ConnectionId from = 0;
    uint64_t request_id = 0;
  };
  struct Waiting {
    Asker asker;
    EntryId entry;  // the configuration entry that must be committed
    Term term = 0;  // in which this node led when it was asked
  };

  void answer(const Asker& asker, const net::MemberReply& reply);
  void refuse(const Asker& asker, const Status& reason);
  void succeed(const Asker& asker, Index index);
  void refer_to_leader(const Asker& asker);
  [[nodiscard]] Result<NodeId> resolve(const MemberChange& change) const;

  void transfer(const Asker& asker, NodeId target);
  void finish_transfer(const Asker& asker, NodeId second_voter);
  [[nodiscard]] Status check_target(NodeId target) const;
  [[nodiscard]] Status check_role_of_target(const Member& target) const;
  [[nodiscard]] bool may_move_only_vote() const;
  [[nodiscard]] NodeId unwanted_second_voter() const;
  void change(const Asker& asker, NodeId id, const MemberChange& wanted);
  void raise_feature_level(const Asker& asker, uint32_t level);
  void yield_vote(const Asker& asker, NodeId id);
  void demote_second_voter(NodeId id);
  Status promote_successor();
  Status hand_over_first();

  Core& core_;
  net::Network& network_;
  const RoleTargets& targets_;
  FeatureLevels& levels_;
  const Replicas& replicas_;
  RoleManager& roles_;
  const Answer answer_here_;
  std::vector<Waiting> waiting_;
  std::vector<Asker> transfer_askers_;
  bool transfer_runs_ = false;
  NodeId transfer_target_ = 0;
  bool hands_over_first_ = false;  // a change waits for the end of the running transfer
  Term failed_handover_term_ = 0;  // term in which no voter took over before a change
};

}  // namespace dqlite::raft
