#include "raft/membership/peer_silence.h"

#include <utility>

namespace dqlite::raft {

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
