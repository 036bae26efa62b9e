#include "raft/membership/peer_links.h"

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

namespace dqlite::raft {

void PeerLinks::tick(const std::vector<ReplicaRecord>& replicas) {
  ticks_++;
  if (has_leavers_) let_go();
  if (ticks_ % election_ticks_ == 0) refuse_removed();
  spread_boots(replicas);
}

// Finds out whether this member was removed while it was away: any member that gets its hello says so. A member
// without a vote sends no hello by itself, so it is made to.
bool PeerLinks::check_for_removal() {
  leaderless_ticks_ = core_.leader() == 0 ? leaderless_ticks_ + 1 : 0;
  // A member without a vote does not search for the next leader, which may dial it at an old address [C3].
  silent_ticks_ = core_.role() == Role::kLeader ? 0 : silent_ticks_ + 1;
  const auto is_due = [&](int ticks) { return ticks > 0 && ticks % election_ticks_ == 0; };
  // A silent leader may have been restored together with others. Their hellos are refused here, so they
  // learn it only from this member's, which must come before they have waited an election time-out [A13].
  const bool warns = silent_ticks_ > election_ticks_ / 3 && silent_ticks_ < election_ticks_;
  const bool sends_hellos = warns || is_due(leaderless_ticks_) || is_due(silent_ticks_);
  const auto has_refused = [&](NodeId id) {
    if (network_.link_failure(id).code() == Code::kNotFound) return true;
    if (sends_hellos) network_.wake(id);
    return false;
  };
  // The peers include those found through join=, because all members of this node's configuration may have been replaced.
  return std::ranges::any_of(network_.peers(), has_refused);
}

void PeerLinks::configuration_changed() {
  link_members();
  // A node that was removed, or does not know its cluster yet, continues to answer whoever talks to it.
  has_leavers_ = core_.configuration().find(core_.self()) != nullptr;
}

void PeerLinks::link_members() {
  const Member* self = core_.configuration().find(core_.self());
  for (const Member& member : core_.configuration().members) {
    // A node that has rejoined is still listed under its former id until it has caught up.
    if (member.id == core_.self() || member.instance == handshake_.identity().instance) continue;

    // If this node has taken the member's address, the two may have changed places. Each would dial only itself.
    std::string text = handshake_.address_of(member);
    if (text == handshake_.address() && self != nullptr) text = self->address;
    Result<base::Address> address = base::parse_address(text);
    if (address) network_.set_peer(member.id, *address);
  }
}

// Closes the links to removed members that have learned of their removal from the leader. A peer that is only
// missing in this node's configuration may lead it: it may have joined after the changes that this node has
// got so far, or its removal is in this node's log and was never agreed to. Must not be called while a
// message is taken in.
void PeerLinks::let_go() {
  has_leavers_ = false;
  std::vector<NodeId> peers;
  for (NodeId id : network_.peers()) {
    if (core_.was_removed(id) && !core_.has_follower(id)) continue;
    peers.push_back(id);
    has_leavers_ = has_leavers_ || core_.configuration().find(id) == nullptr;
  }
  network_.keep_peers(peers);
}

// Refuses removed members on connections that were accepted before. A member that did not learn of its
// removal from the log in time would talk to this node for ever.
void PeerLinks::refuse_removed() {
  network_.refuse_members([this](const net::Hello& hello) {
    const NodeId id = hello.node_id;
    const bool is_told_otherwise = !core_.was_removed(id) || core_.has_follower(id);
    return is_told_otherwise ? handshake_.judge_again(hello)
                             : refusal_to_removed("member " + std::to_string(id));
  });
}

// Reports the starts that this node knows (raft/membership/handshake_policy.h), again and again, since reports may
// be lost and leaders change.
void PeerLinks::spread_boots(const std::vector<ReplicaRecord>& replicas) {
  const bool has_news = handshake_.take_news();
  const bool is_due = ticks_ % election_ticks_ == 0;
  if (!has_news && !is_due) return;
  if (has_news) link_members();
  if (is_due && ++boot_report_age_ > 2) handshake_.forget_alive();
  const net::BootReport report{handshake_.report().starts, replicas};
  const bool to_all = has_news || core_.role() == Role::kLeader;
  for (NodeId peer : network_.peers()) {
    if (to_all || peer == core_.leader()) network_.send_boot_report(peer, report);
  }
}

Status PeerLinks::learn(NodeId from, const net::BootReport& report) {
  const bool is_leader = from == core_.leader();
  if (is_leader) boot_report_age_ = 0;
  Status learned = handshake_.learn(report, is_leader);
  if (!learned) return learned;
  link_members();
  // Raft gives followers no reason to connect to each other, but only a hello tells a member's version.
  for (const Member& member : core_.configuration().members) {
    if (is_leader && handshake_.needs_hello(member)) network_.wake(member.id);
  }
  return learned;
}

std::optional<Member> known_leader(const Core& core, const net::Network& network) {
  const NodeId id = core.leader();
  if (id == 0 || core.was_removed(id)) return std::nullopt;
  const Member* member = core.configuration().find(id);
  if (member == nullptr) member = core.committed_configuration().find(id);
  const std::string linked_address = network.address_of(id);
  if (member == nullptr && linked_address.empty()) return std::nullopt;

  Member leader = member != nullptr ? *member : Member{id, 0, ""};
  if (!linked_address.empty()) leader.address = linked_address;
  return leader;
}

void PeerSilence::tick(const Configuration& configuration) {
  std::map<NodeId, uint64_t> silent;
  for (const Member& member : configuration.members) {
    if (member.id == self_ || member.role == MemberRole::kSpare || network_.answers(member.id)) continue;
    const uint64_t ticks = silent[member.id] = silent_ticks(member.id) + 1;
    if (ticks % retry_ticks_ == 0) network_.wake(member.id);
  }
  silent_ticks_ = std::move(silent);
}

uint64_t PeerSilence::silent_ticks(NodeId id) const {
  const auto found = silent_ticks_.find(id);
  return found == silent_ticks_.end() ? 0 : found->second;
}

}  // namespace dqlite::raft
