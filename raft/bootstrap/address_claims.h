// Claims of other clusters on this node's address. Members that miss a member at this address keep
// sending hellos there (PeerDiscovery); a link of an older version does so once a second. A node without a
// cluster that gets such hellos is a machine that lost its disk, or one that was given a used address. If
// it founded a cluster without a warning, there would be two where there was one.
//
// A node that founded a cluster before the hellos reached it gets them, too. If several clusters claim the
// address, the newest hello counts. No I/O.
#pragma once

#include <string>
#include <vector>

#include "raft/net/wire.h"

namespace dqlite::raft {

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

}  // namespace dqlite::raft
