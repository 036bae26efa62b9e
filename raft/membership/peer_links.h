// Manages a member's links to the others: sets their addresses, closes those to removed members, and spreads
// the news of who runs where (raft/membership/handshake_policy.h). Loop thread.
#pragma once

#include <map>
#include <optional>

#include "raft/core/core.h"
#include "raft/membership/handshake_policy.h"
#include "raft/net/network.h"

namespace dqlite::raft {

class PeerLinks {
 public:
  PeerLinks(const Core& core, net::Network& network, HandshakePolicy& handshake, int election_ticks)
      : core_(core), network_(network), handshake_(handshake), election_ticks_(election_ticks) {}

  void tick(const std::vector<ReplicaRecord>& replicas);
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
  void spread_boots(const std::vector<ReplicaRecord>& replicas);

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

// Returns the leader that the core follows or is, as a member names it to users and to other nodes. One that has
// removed itself leads until that is committed.
//
// A member hears its leader before it has that leader's entries, so its configuration may lack the leader: after
// a join, or after an absence, for as long as a snapshot takes. Then only the id and the link's address are set.
std::optional<Member> known_leader(const Core& core, const net::Network& network);

// Measures for how long each other member has not answered this one.
//
// Raft lets only a leader hear from all members. So that every member can show who is missing, this class
// keeps a link to each of them, whose pings are answered while the member runs and is reachable. Spares are
// left out, since nothing depends on them. The result decides nothing in the consensus. Loop thread.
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
