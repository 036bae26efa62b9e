// Manages a member's links to the others: sets their addresses, closes those to removed members, and spreads
// the news of who runs where (raft/membership/handshake_policy.h). Loop thread.
#pragma once

#include "raft/core/core.h"
#include "raft/membership/handshake_policy.h"
#include "raft/net/network.h"

namespace dqlite::raft {

class PeerLinks {
 public:
  PeerLinks(const Core& core, net::Network& network, HandshakePolicy& handshake, int election_ticks)
      : core_(core), network_(network), handshake_(handshake), election_ticks_(election_ticks) {}

  void tick();
  void configuration_changed();
  // Returns the failure of `HandshakePolicy::learn`.
  Status learn(NodeId from, const net::BootReport& report);

 private:
  void link_members();
  void let_go();
  void refuse_removed();
  void spread_boots();

  const Core& core_;
  net::Network& network_;
  HandshakePolicy& handshake_;
  const int election_ticks_;  // the shortest election time-out
  int ticks_ = 0;
  bool has_leavers_ = false;  // links to removed members stay until these know
  int boot_report_age_ = 0;   // of the leader's newest one, in shortest election time-outs
};

}  // namespace dqlite::raft
