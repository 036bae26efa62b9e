// Decides whether a node may found a cluster, and may supply a state that is in no log for the cluster to begin with.
// A node that has adopted a state already (Node::bootstrap) does not ask.
//
// The state machine gets the state only after the node has become a member. So a founder that is killed before that
// is a new node without data, and may still join another cluster.
#pragma once

#include "codec/base/status.h"
#include "raft/core/types.h"

namespace dqlite::raft {

class FirstState {
 public:
  virtual ~FirstState() = default;
  // Returns the index of the entry of term 1 after which the log begins; 0 for an empty cluster. kBusy: the answer is
  // not known yet, and the node asks again. Any other error refuses the founding. Loop thread: must not wait.
  virtual Result<Index> poll() = 0;
  // The next three functions are called on the reader thread if that index is not 0. `prepare` comes before the node is a member of
  // `cluster`, and must make sure that the next start completes the installation if it finds such a member.
  virtual Status prepare(const ClusterId& cluster) = 0;
  virtual Status install() = 0;
  // Returns the feature level that the state needs.
  virtual uint32_t feature_level() { return kFirstFeatureLevel; }
};

}  // namespace dqlite::raft
