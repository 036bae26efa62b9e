#include "raft/bootstrap/address_claims.h"

#include <algorithm>

#include "raft/net/address.h"

namespace dqlite::raft {

namespace {

constexpr size_t kMaxClaimants = 16;  // limited, because anybody can send a hello

std::string listed(const std::vector<std::string>& addresses, const char* between) {
  std::string all;
  for (const std::string& address : addresses) all += (all.empty() ? "" : between) + address;
  return all;
}

}  // namespace

void AddressClaims::heard(const net::Hello& hello, uint64_t now_ms) {
  if (!hello.cluster_id.is_set() || hello.expected_id == 0 || !net::parse_address(hello.address)) return;
  if (hello.cluster_id != cluster_ || !is_claimed(now_ms)) claimants_.clear();
  cluster_ = hello.cluster_id;
  heard_ms_ = now_ms;
  const auto position = std::lower_bound(claimants_.begin(), claimants_.end(), hello.address);
  const bool is_known = position != claimants_.end() && *position == hello.address;
  if (!is_known && claimants_.size() < kMaxClaimants) claimants_.insert(position, hello.address);
}

std::string AddressClaims::claim(const std::string& own_address) const {
  return "address conflict: cluster " + cluster_.text() + " has a member at " + own_address +
         ", and tries to reach it from " + listed(claimants_, " and ");
}

std::string AddressClaims::refusal(const std::string& own_address, bool has_data) const {
  const std::string remove = "SELECT dqlite_remove('" + own_address + "') on " + claimants_.front();
  return claim(own_address) + ", but this node is new. If the member's disk was lost, " +
         (has_data ? "or only its dqlite-node directory, move the database file away and " : "") +
         "open the database with join=" + own_address + "," + listed(claimants_, ",") +
         "; the node then rejoins and receives all data as soon as the cluster has a leader. "
         "To create a separate cluster here, " +
         (has_data ? "run " + remove + " first"
                   : "run " + remove + ", or SELECT dqlite_found() on this node");
}

std::string AddressClaims::warning(const std::string& own_address) const {
  return claim(own_address) +
         ", but this node belongs to another cluster. If this node replaced that member by "
         "mistake, data written here is missing from that cluster; save the data, empty this "
         "node's directory, and open the database with join=" +
         own_address + "," + listed(claimants_, ",") + ". Otherwise, run SELECT dqlite_remove('" +
         own_address + "') on " + claimants_.front();
}

std::string AddressClaims::warning_of_recovered(const std::string& own_address) const {
  return "the former cluster is still running at " + listed(claimants_, " and ") +
         ": this node left it through dqlite_recover('force'), and receives nothing that is written there; stop each of "
         "those nodes, move its directory away, and let it join " +
         own_address;
}

}  // namespace dqlite::raft
