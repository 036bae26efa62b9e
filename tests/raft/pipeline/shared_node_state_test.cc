// What the threads of an application see of a node in the middle of an iteration of its loop.
#include "raft/pipeline/shared_node_state.h"

#include "tests/raft/node/test_node.h"

using namespace dqlite::raft;

TEST_GROUP(SharedNodeState){};

TEST(SharedNodeState, a_follower_is_never_shown_without_its_leader) {
  SharedNodeState shared;
  shared.node_state.store(NodeState::kFollower);
  NodeStatus details;
  details.identity.node_id = 1;
  for (const NodeId leader_before : {0U, 1U}) {
    details.leader = leader_before;
    shared.set_details(details);
    CHECK(shared.details().node_state == NodeState::kLeaderless);
  }
  details.leader = 2;
  shared.set_details(details);
  CHECK(shared.details().node_state == NodeState::kFollower);
}
