#include "raft/net/stranger_limits.h"

namespace dqlite::raft::net {

namespace {

constexpr size_t kMostProvedHosts = 4096;

}  // namespace

std::optional<ConnectionId> StrangerLimits::add(ConnectionId id, Pool pool) {
  Share& share = of(pool);
  share.connections.insert(id);
  if (share.connections.size() <= share.most_connections) return std::nullopt;
  return share.connections.extract(share.connections.begin()).value();
}

void StrangerLimits::remove(ConnectionId id) {
  for (Share& share : shares_) share.connections.erase(id);
}

bool StrangerLimits::has_time(Pool pool) const {
  const Share& share = shares_[static_cast<size_t>(pool)];
  return share.spent < share.time_per_tick;
}

void StrangerLimits::begin_tick() {
  for (Share& share : shares_) share.spent = {};
}

// Members lose nothing when the list begins anew: the transport knows their addresses.
void StrangerLimits::note_proof(const std::string& host) {
  if (proved_hosts_.size() >= kMostProvedHosts) proved_hosts_.clear();
  proved_hosts_.insert(host);
}

}  // namespace dqlite::raft::net
