// What connections to a node may cost before they have said, and with TLS proved, who made them.
//
// They are counted in three pools: those from the addresses of members or of earlier good certificates; those
// from hosts that have made many failed handshakes; and all others. So unauthenticated peers can neither push
// a member's connection out nor use up the time for its handshake, and a flood of wrong certificates delays
// few COMMITs. Loop thread only.
#pragma once

#include <array>
#include <chrono>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "codec/base/clock.h"
#include "raft/net/network.h"

namespace dqlite::raft::net {

class UnauthenticatedLimits {
 public:
  static constexpr uint64_t kTimeoutMs = 3000;  // for the handshake and the first word
  static constexpr uint64_t kMostBytes = 64 << 10;

  enum class Pool : uint8_t { kUnknown, kAcquainted, kSuspects };

  // Counts a new connection. Returns the oldest one of its pool if that has to go.
  std::optional<ConnectionId> add(ConnectionId id, Pool pool);
  void remove(ConnectionId id);

  // False: the pool's handshakes have had their share of this tick, and wait unread for a later one.
  [[nodiscard]] bool has_time(Pool pool) const;
  void spend(Pool pool, const std::string& host, Clock::duration time);
  void begin_tick();

  // Remembers a host from which a good certificate came.
  void note_proof(const std::string& host);
  // Returns the pool of a host that is no member's.
  [[nodiscard]] Pool pool_of(const std::string& host) const;

 private:
  struct Share {
    size_t most_connections;
    Clock::duration time_per_tick;
    std::set<ConnectionId> connections{};  // ids rise, so the first is the oldest
    Clock::duration spent{};
  };

  Share& of(Pool pool) { return shares_[static_cast<size_t>(pool)]; }

  // The second pool has room for all clients of a node, which come back at once after its restart.
  // The third has time for some handshakes a second, so that a host whose key was corrected gets in.
  std::array<Share, 3> shares_ = {Share{128, std::chrono::milliseconds(5)},
                                  Share{512, std::chrono::milliseconds(25)},
                                  Share{16, std::chrono::microseconds(200)}};
  std::map<std::string, Clock::duration> spent_unauthenticated_;  // by host
  uint64_t ticks_ = 0;
  std::set<std::string> proved_hosts_;
};

}  // namespace dqlite::raft::net
