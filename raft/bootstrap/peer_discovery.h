// Finds the members of this node's cluster when their links fail, and lets a new node find out that a cluster
// misses a member at its address.
//
// - A member that knows no leader probes the addresses that its user gave, because all members may have moved.
// - The only member of a cluster probes those addresses, too, because its user may expect it to join another cluster.
// - A member sends hellos to the address of each member that it has lost.
// - A node that receives such a hello from another cluster records a claim (AddressClaims).
//
// The driver has one for the lifetime of the node. Loop thread.
#pragma once

#include <functional>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "codec/base/net/address.h"
#include "raft/loop/completion.h"
#include "raft/membership/handshake_policy.h"
#include "raft/net/exchange.h"
#include "raft/net/transport.h"
#include "raft/net/wire.h"
#include "raft/pipeline/shared_node_state.h"

namespace dqlite::raft {

// Claims of other clusters on this node's address. Members that miss a member at this address keep
// sending hellos there (PeerDiscovery). A node without a
// cluster that gets such hellos is a machine that lost its disk, or one that was given a used address. If
// it founded a cluster without a warning, there would be two where there was one.
//
// A node that founded a cluster before the hellos reached it gets them, too. If several clusters claim the
// address, the newest hello counts. No I/O.
class AddressClaims {
 public:
  // A claim expires after this time: longer than the longest pause between two hellos of one link.
  static constexpr uint64_t kLastsMs = 3000;

  // Called for every hello; ignores those that expect no member at this address.
  void heard(const net::Hello& hello, uint64_t now_ms);
  [[nodiscard]] bool is_claimed(uint64_t now_ms) const {
    return !claimants_.empty() && now_ms < heard_ms_ + kLastsMs;
  }

  // Error text for the users of a new node, with what they can do. `has_data`: a file is there that would be
  // the cluster's first state.
  [[nodiscard]] std::string refusal(const std::string& own_address, bool has_data) const;
  // Warning for the users of a node that belongs to another cluster.
  [[nodiscard]] std::string warning(const std::string& own_address) const;
  // Warning for the users of a node that has left the claiming cluster by a forced recovery.
  [[nodiscard]] std::string warning_of_recovered(const std::string& own_address) const;

 private:
  [[nodiscard]] std::string claim(const std::string& own_address) const;

  ClusterId cluster_;
  std::vector<std::string> claimants_;  // sorted addresses
  uint64_t heard_ms_ = 0;
};

class PeerDiscovery {
 public:
  // kNone: the node is founding, joining or leaving a cluster, or has ended.
  enum class Membership : uint8_t { kNew, kMember, kRemoved, kNone };

  PeerDiscovery(net::Context& context, net::Transport& transport, HandshakePolicy& handshake,
                SharedNodeState& shared, int tick_ms, std::function<Membership()> membership);

  [[nodiscard]] const base::Addresses& addresses() const { return addresses_; }
  void tick();
  // Cancels all probes, and answers all waiters with `reason`.
  void stop(const Status& reason);

  // Sets the addresses that a member probes while it knows no leader.
  void set_addresses(base::Addresses addresses) { addresses_ = std::move(addresses); }
  // Calls `done` with ok if the node at `address` is of this cluster. That member's link then leads there.
  void find_member(const base::Address& address, unsigned choice, std::function<void(const Status&)> done);
  // Called on a member with each tick.
  void check_listed_nodes(bool is_only_member);
  [[nodiscard]] ListedNodes listed_nodes() const;
  // Asks who is at `address`, with a hello that no node refuses.
  void identify(const base::Address& address, net::Probes::Done done);

  void hello_received(const net::Hello& hello);
  // See Node::check_unclaimed.
  void check_unclaimed(bool has_data, StatusCompletion completion);
  void forget_claims() { claims_ = {}; }
  // Returns the warning about a claim on this node's address, or an empty text.
  [[nodiscard]] std::string warning() const;

 private:
  void answer_unclaimed();
  void search_members();
  void note_listed_node(const std::string& address, const Result<net::ProbeAnswer>& answer);
  void probe_lost_members();
  Status judge_sighting(const Result<net::ProbeAnswer>& answer);
  [[nodiscard]] net::Hello probing_hello() const;

  net::Transport& transport_;
  HandshakePolicy& handshake_;
  SharedNodeState& shared_;
  const int tick_ms_;
  const std::function<Membership()> membership_;
  // Counted in ticks, so that after a pause of the whole process the queued hellos are read before time passes.
  uint64_t age_ms_ = 0;

  net::Probes probes_;
  base::Addresses addresses_;
  unsigned searches_ = 0;
  int ticks_to_search_ = 0;
  bool has_search_warning_ = false;

  std::map<std::string, ListedNodes> listed_;  // by address
  size_t unanswered_listed_ = 0;
  uint64_t check_listed_at_ms_ = 0;

  net::Probes lost_probes_;
  int ticks_to_hello_ = 0;

  AddressClaims claims_;
  AddressClaims former_claims_;                                   // of a cluster that this node has left
  std::vector<std::pair<bool, StatusCompletion>> claim_waiters_;  // with `has_data`
};

}  // namespace dqlite::raft
