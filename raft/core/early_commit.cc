// Early commit: where two voters are a majority, a voter that has or asks for a read lease commits an entry once it and the
// leader have stored it. Every COMMIT waits until that member has applied the entry, and this saves it a round trip.
//
// The rule is that of dissertation 3.6.2, evaluated by the follower: an entry of the current term is durable on a majority of the
// leader's committed configuration, and both members stored it in that term. So every later leader has it. The leader's own commit
// index is then no longer the highest, and ReadIndex makes up for that (read_index.cc).
#include <algorithm>

#include "raft/core/core_state.h"

namespace dqlite::raft {

bool Core::State::holds_lease(NodeId id) const {
  return std::ranges::contains(lease_holders.members, id);
}

bool Core::State::commits_early(NodeId id) const {
  if (!lease_holders.may_commit_early || !holds_lease(id)) return false;

  const Configuration& members = configuration();
  const bool is_settled = commit >= noop && configurations.newest_index() <= commit;
  return is_settled && members.quorum() == 2 && members.is_voter(options.self) && members.is_voter(id);
}

void Core::State::tell_stored(NodeId id, Progress& peer) {
  const Index stored = std::min(storage.durable_index(), peer.next - 1);
  if (peer.state != Progress::State::kReplicate || stored <= peer.known_commit()) return;

  peer.stored_told = stored;
  stored_told = std::max(stored_told, stored);
  send(id, term, LeaderStored{stored});
}

void Core::State::handle_leader_stored(const Message& message, const LeaderStored& stored) {
  if (role != Role::kFollower || message.from != leader) return;

  leader_stored = {stored.index, term};
  commit_early();
}

// An entry of this term came from its leader, so this log equals the leader's up to there.
void Core::State::commit_early() {
  if (leader_stored.term != term || role != Role::kFollower || installing) return;

  const Index index = std::min(leader_stored.index, storage.durable_index());
  if (index > commit && log.term_at(index) == term) commit_to(index);
}

}  // namespace dqlite::raft
