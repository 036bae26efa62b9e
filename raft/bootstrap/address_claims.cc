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
  return "cluster " + cluster_.text() + " has a member at " + own_address + ", and looks for it there from " +
         listed(claimants_, " and ");
}

std::string AddressClaims::refusal(const std::string& own_address, bool has_data) const {
  const std::string remove = "SELECT dqlite_remove('" + own_address + "') at " + claimants_.front();
  return claim(own_address) + ", but this node is new. If its disk was lost, " +
         (has_data ? "or only its directory dqlite-node, move the database file away and " : "") +
         "open it with join=" + own_address + "," + listed(claimants_, ",") +
         ": it comes back with all data as soon as they have a leader. To begin another cluster here, " +
         (has_data ? "say " + remove + " before" : "say " + remove + ", or SELECT dqlite_found() here");
}

std::string AddressClaims::warning(const std::string& own_address) const {
  return claim(own_address) +
         ", but this node belongs to another cluster. If it took the place of that member by mistake, what is written here is "
         "missing there: save it, empty this node's directory, and open it with join=" +
         own_address + "," + listed(claimants_, ",") + "; else say SELECT dqlite_remove('" + own_address +
         "') at " + claimants_.front();
}

}  // namespace dqlite::raft
