// Lets a machine that lost its disk replace its former member. It comes back as a new node, at the address of
// the member that it was, and the leader removes that member, so that no operator has to.
//
// A living member is never replaced. It has been silent for the grace period, to the leader and to all
// members that report to the leader. The leader itself reaches the new node at the member's address (if two
// nodes claim one address, at most one is reached). And the voters that are left have a living majority.
//
// The member is removed first, and the new node is added when it asks again, so that each step is an ordinary
// change of the members. Only nodes that were given a list of machines can replace a member; others are
// refused. A replica needs no list, but replaces only a pinned standby. Loop thread.
#pragma once

#include <functional>
#include <map>

#include "raft/core/core.h"
#include "raft/membership/handshake_policy.h"
#include "raft/net/exchange.h"

namespace dqlite::raft {

class MemberReplacement {
 public:
  struct Services {
    // Finds out which node is at an address. Unset: no member is ever replaced.
    std::function<void(const base::Address&, net::Probes::Done)> identify{};
    std::function<uint64_t(NodeId)> silent_ms{};     // how long this leader has heard nothing of it
    std::function<Status(NodeId)> may_go_without{};  // ok: the cluster can do without this voter
    uint64_t grace_ms = 0;
    uint64_t tick_ms = 0;
  };

  MemberReplacement(Core& core, const HandshakePolicy& handshake, Services services)
      : core_(core), handshake_(handshake), services_(std::move(services)) {}

  void tick() { now_ms_ += services_.tick_ms; }
  // Takes a report of any member on which members are running.
  void note_alive(const net::BootReport& report);
  // Member that the joiner may replace sooner or later, or null.
  [[nodiscard]] const Member* predecessor(const net::JoinRequest& request) const;
  // Takes one step towards that replacement. The status says why the joiner is not a member yet.
  Status make_room(const Member& predecessor, const net::JoinRequest& request);

 private:
  void probe(const std::string& address);
  [[nodiscard]] uint64_t silence(const Member& member) const;

  Core& core_;
  const HandshakePolicy& handshake_;
  const Services services_;
  uint64_t now_ms_ = 0;
  std::map<uint64_t, uint64_t> alive_at_ms_;  // by instance, as others reported
  // Newest probe of an address.
  std::string address_;
  uint64_t instance_ = 0;  // node that answered; 0: none yet, or a member
  uint64_t probed_at_ms_ = 0;
};

}  // namespace dqlite::raft
