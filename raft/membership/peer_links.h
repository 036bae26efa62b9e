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
  // Called once per tick until this member is removed. True if another member has said that it was removed.
  bool check_for_removal();
  // Called for each Raft message.
  void heard_message() { silent_ticks_ = 0; }
  [[nodiscard]] int leaderless_ticks() const { return leaderless_ticks_; }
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
  int leaderless_ticks_ = 0;
  int silent_ticks_ = 0;      // since a message of any member
  bool has_leavers_ = false;  // links to removed members stay until these know
  int boot_report_age_ = 0;   // of the leader's newest one, in shortest election time-outs
};

}  // namespace dqlite::raft
