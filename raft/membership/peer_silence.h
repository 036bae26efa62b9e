// Measures for how long each other member has not answered this one.
//
// Raft lets only a leader hear from all members. So that every member can show who is missing, this class
// keeps a link to each of them, whose pings are answered while the member runs and is reachable. Spares are
// left out, since nothing depends on them. The result decides nothing in the consensus. Loop thread.
#pragma once

#include <map>

#include "raft/core/configuration.h"
#include "raft/net/network.h"

namespace dqlite::raft {

class PeerSilence {
 public:
  // A member that does not answer is dialled every `retry_ticks`.
  PeerSilence(NodeId self, net::Network& network, int retry_ticks)
      : self_(self), network_(network), retry_ticks_(static_cast<uint64_t>(retry_ticks)) {}

  void tick(const Configuration& configuration);
  // Returns 0 for a member that answers, or is not watched.
  [[nodiscard]] uint64_t silent_ticks(NodeId id) const;

 private:
  const NodeId self_;
  net::Network& network_;
  const uint64_t retry_ticks_;
  std::map<NodeId, uint64_t> silent_ticks_;  // only members that do not answer
};

}  // namespace dqlite::raft
