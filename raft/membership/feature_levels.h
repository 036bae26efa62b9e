// Remembers the feature level that each member has announced, and decides whether the cluster may rise to a level
// (raft/core/configuration.h).
//
// An announcement holds for one start of a member, so it counts only while no newer start of that member is known.
// Every member stores the announcements that it hears, so that a member that is down does not block a later leader.
// If that member returns with an older version, it is refused (raft/membership/handshake_policy.h).
// Loop thread; the writes go to the reader.
#pragma once

#include <cstdint>
#include <set>
#include <string>
#include <vector>

#include "raft/core/core.h"
#include "raft/log/disk.h"
#include "raft/loop/job_queue.h"
#include "raft/membership/handshake_policy.h"
#include "raft/net/network.h"
#include "raft/recovery/marker_files.h"

namespace dqlite::raft {

class FeatureLevels {
 public:
  struct Services {
    const Core& core;
    const HandshakePolicy& handshake;
    net::Network& network;
    JobQueue& reader;
    Disk& disk;
    const std::string& directory;
  };

  FeatureLevels(const Services& services, std::vector<AnnouncedLevel> stored);

  // Takes the hello of a member that was accepted.
  void hello_received(const net::Hello& hello);
  // Returns ok if the member supports `level`, kRefused if it runs an older version, and kBusy if its version is
  // unknown. In the last case it connects to the member, so that a retry may succeed.
  // For a launcher, which exits on a refusal, an older member that does not respond counts as unknown, because it may be restarting
  // after an upgrade.
  Status check(const Member& member, uint32_t level);
  // Checks all members, whatever their roles. A refusal names every member that runs an older version.
  Status check_all(uint32_t level);

 private:
  // Returns 0 if the level of the member's newest start is unknown.
  [[nodiscard]] uint32_t level_of(const Member& member) const;

  const Services services_;
  std::vector<AnnouncedLevel> announced_;
  std::set<NodeId> heard_;  // the members whose announcement is not only a stored one
};

}  // namespace dqlite::raft
