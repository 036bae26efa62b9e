#include "raft/net/unauthenticated_limits.h"

#include <algorithm>

namespace dqlite::raft::net {

namespace {

constexpr size_t kMostHosts = 4096;
// The time of handshakes without a proof that makes a host a suspect, and how often all are forgiven.
constexpr std::chrono::milliseconds kSuspicious{20};
constexpr uint64_t kForgivenEveryTicks = 1200;

}  // namespace

std::optional<ConnectionId> UnauthenticatedLimits::add(ConnectionId id, Pool pool) {
  Share& share = of(pool);
  share.connections.insert(id);
  if (share.connections.size() <= share.most_connections) return std::nullopt;
  return share.connections.extract(share.connections.begin()).value();
}

void UnauthenticatedLimits::remove(ConnectionId id) {
  for (Share& share : shares_) share.connections.erase(id);
}

bool UnauthenticatedLimits::has_time(Pool pool) const {
  const Share& share = shares_[static_cast<size_t>(pool)];
  return share.spent < share.time_per_tick;
}

void UnauthenticatedLimits::spend(Pool pool, const std::string& host, Clock::duration time) {
  of(pool).spent += time;
  if (pool == Pool::kUnknown && spent_unauthenticated_.size() < kMostHosts)
    spent_unauthenticated_[host] += time;
}

// Only suspects pay off in later ticks what they have spent too much, and for a second at most: the process
// may have stood still in a handshake.
void UnauthenticatedLimits::begin_tick() {
  constexpr int kMostTicksOfDebt = 20;
  Share& suspects = of(Pool::kSuspects);
  const Clock::duration debt = std::clamp(suspects.spent - suspects.time_per_tick, Clock::duration::zero(),
                                          kMostTicksOfDebt * suspects.time_per_tick);
  for (Share& share : shares_) share.spent = {};
  suspects.spent = debt;
  if (++ticks_ % kForgivenEveryTicks == 0) spent_unauthenticated_.clear();
}

UnauthenticatedLimits::Pool UnauthenticatedLimits::pool_of(const std::string& host) const {
  if (proved_hosts_.contains(host)) return Pool::kAcquainted;
  const auto found = spent_unauthenticated_.find(host);
  return found != spent_unauthenticated_.end() && found->second >= kSuspicious ? Pool::kSuspects
                                                                               : Pool::kUnknown;
}

// Members lose nothing when the list begins anew: the transport knows their addresses.
void UnauthenticatedLimits::note_proof(const std::string& host) {
  if (proved_hosts_.size() >= kMostHosts) proved_hosts_.clear();
  proved_hosts_.insert(host);
}

}  // namespace dqlite::raft::net
