#include "raft/membership/known_leader.h"

namespace dqlite::raft {

std::optional<Member> known_leader(const Core& core, const net::Network& network) {
  const NodeId id = core.leader();
  if (id == 0 || core.was_removed(id)) return std::nullopt;
  if (const Member* member = core.configuration().find(id)) return *member;
  if (const Member* member = core.committed_configuration().find(id)) return *member;
  Member leader;
  leader.id = id;
  leader.address = network.address_of(id);
  return leader.address.empty() ? std::nullopt : std::optional(leader);
}

}  // namespace dqlite::raft
