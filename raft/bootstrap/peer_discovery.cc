#include "raft/bootstrap/peer_discovery.h"

#include <algorithm>

#include "codec/base/net/address.h"
#include "codec/base/text/lists.h"
#include "codec/base/text/quoting.h"

namespace dqlite::raft {
namespace {

constexpr size_t kMaxClaimants = 16;  // limited, because anybody can send a hello

constexpr int kSearchIntervalMs = 500;
constexpr uint64_t kListedNodesIntervalMs = 1000;
constexpr int kLostHelloIntervalMs = 150;
constexpr uint64_t kLostProbeTimeoutMs = 10000;
// Time in which a new node hears each member that misses one at its address, even if one hello is lost or late.
constexpr uint64_t kListenMs = 2 * kLostHelloIntervalMs;

}  // namespace

void AddressClaims::heard(const net::Hello& hello, uint64_t now_ms) {
  if (!hello.cluster_id.is_set() || hello.expected_id == 0 || !base::parse_address(hello.address)) return;
  if (hello.cluster_id != cluster_ || !is_claimed(now_ms)) claimants_.clear();
  cluster_ = hello.cluster_id;
  heard_ms_ = now_ms;
  const auto position = std::lower_bound(claimants_.begin(), claimants_.end(), hello.address);
  const bool is_known = position != claimants_.end() && *position == hello.address;
  if (!is_known && claimants_.size() < kMaxClaimants) claimants_.insert(position, hello.address);
}

std::string AddressClaims::claim(const std::string& own_address) const {
  return formatted("address conflict: cluster {} has a member at {}, and tries to reach it from {}",
                   cluster_.text(), own_address, base::join(claimants_, " and "));
}

std::string AddressClaims::refusal(const std::string& own_address, bool has_data) const {
  const std::string remove =
      "SELECT dqlite_remove(" + base::sql_literal(own_address) + ") on " + claimants_.front();
  return formatted(
      "{}, but this node is new. If the member's disk was lost, {}open the database with join={},{}; the "
      "node then rejoins and receives all data as soon as the cluster has a leader. To create a separate "
      "cluster here, run {} first",
      claim(own_address),
      has_data ? "or only its dqlite-node directory, move the database file away and " : "", own_address,
      base::join(claimants_, ","), remove);
}

std::string AddressClaims::warning(const std::string& own_address) const {
  return formatted(
      "{}, but this node belongs to another cluster. If this node replaced that member by mistake, data "
      "written here is missing from that cluster; save the data, move this node's directory away, and open "
      "the database with join={},{}. Otherwise, run SELECT dqlite_remove({}) on {}",
      claim(own_address), own_address, base::join(claimants_, ","), base::sql_literal(own_address),
      claimants_.front());
}

std::string AddressClaims::warning_of_recovered(const std::string& own_address) const {
  return "the former cluster is still running at " + base::join(claimants_, " and ") +
         ": this node left it through dqlite_recover('force'), and receives nothing that is written there; stop each of "
         "those nodes, move its directory away, and let it join " +
         own_address;
}

PeerDiscovery::PeerDiscovery(net::Context& context, net::Transport& transport, HandshakePolicy& handshake,
                             SharedNodeState& shared, int tick_ms, std::function<Membership()> membership)
    : transport_(transport),
      handshake_(handshake),
      shared_(shared),
      tick_ms_(tick_ms),
      membership_(std::move(membership)),
      probes_(context),
      lost_probes_(context, kLostProbeTimeoutMs) {}

void PeerDiscovery::tick() {
  probes_.tick();
  age_ms_ += static_cast<uint64_t>(tick_ms_);
  answer_unclaimed();
  if (membership_() != Membership::kMember) return;
  search_members();
  probe_lost_members();
}

void PeerDiscovery::stop(const Status& reason) {
  probes_.cancel();
  lost_probes_.cancel();
  for (const auto& [has_data, waiter] : std::exchange(claim_waiters_, {})) waiter->complete(reason);
}

// --- claims ---

void PeerDiscovery::hello_received(const net::Hello& hello) {
  if (handshake_.is_of_another_cluster(hello)) claims_.heard(hello, age_ms_);
  if (handshake_.has_left(hello.cluster_id)) former_claims_.heard(hello, age_ms_);
}

void PeerDiscovery::check_unclaimed(bool has_data, StatusCompletion completion) {
  claim_waiters_.emplace_back(has_data, std::move(completion));
  answer_unclaimed();
}

void PeerDiscovery::answer_unclaimed() {
  const std::string& address = handshake_.address();
  const bool can_be_claimed = membership_() == Membership::kNew && !address.empty();
  if (claim_waiters_.empty() || (can_be_claimed && age_ms_ < kListenMs)) return;
  const bool is_claimed = can_be_claimed && claims_.is_claimed(age_ms_);
  for (const auto& [has_data, waiter] : std::exchange(claim_waiters_, {})) {
    waiter->complete(is_claimed ? Status(Code::kNotLeader, claims_.refusal(address, has_data))
                                : Status::ok());
  }
}

std::string PeerDiscovery::warning() const {
  if (former_claims_.is_claimed(age_ms_)) return former_claims_.warning_of_recovered(handshake_.address());
  if (!claims_.is_claimed(age_ms_) || membership_() == Membership::kNone) return {};
  const std::string& address = handshake_.address();
  return membership_() == Membership::kNew ? claims_.refusal(address, false) : claims_.warning(address);
}

// --- probes ---

// Returns a hello that only asks whether a node is of the same cluster.
net::Hello PeerDiscovery::probing_hello() const {
  net::Hello hello = handshake_.make_hello();
  hello.node_id = 0;
  return hello;
}

void PeerDiscovery::identify(const base::Address& address, net::Probes::Done done) {
  net::Hello hello = probing_hello();
  hello.cluster_id = {};
  probes_.ask(address, 0, hello, std::nullopt, std::move(done));
}

void PeerDiscovery::find_member(const base::Address& address, unsigned choice,
                                std::function<void(const Status&)> done) {
  probes_.ask(address, choice, probing_hello(), std::nullopt,
              [this, done = std::move(done)](const Result<net::ProbeAnswer>& answer) {
                done(judge_sighting(answer));
              });
}

Status PeerDiscovery::judge_sighting(const Result<net::ProbeAnswer>& answer) {
  DQLITE_TRY(answer);
  const net::Hello& hello = answer->hello;
  if (membership_() == Membership::kNone || hello.node_id == handshake_.identity().node_id)
    return Status::ok();
  DQLITE_TRY(handshake_.judge_sighting(hello));
  Result<base::Address> address = base::parse_address(hello.address);
  if (!address) return Status::ok();
  transport_.set_peer(hello.node_id, *address);
  transport_.wake(hello.node_id);
  return Status::ok();
}

void PeerDiscovery::search_members() {
  if (addresses_.empty()) return;
  if (shared_.leader.load() != 0) {
    if (std::exchange(has_search_warning_, false)) shared_.set_warning("");
    return;
  }
  if (--ticks_to_search_ > 0) return;
  ticks_to_search_ = kSearchIntervalMs / tick_ms_;
  searches_++;
  for (const base::Address& address : addresses_) {
    find_member(address, searches_, [this](const Status& found) {
      if (found.code() != Code::kRefused || shared_.leader.load() != 0) return;
      has_search_warning_ = true;
      shared_.set_warning("searching for the other members: " + found.message());
    });
  }
}

void PeerDiscovery::check_listed_nodes(bool is_only_member) {
  if (!is_only_member) return listed_.clear();
  if (addresses_.empty() || unanswered_listed_ != 0 || age_ms_ < check_listed_at_ms_) return;

  check_listed_at_ms_ = age_ms_ + kListedNodesIntervalMs;
  unanswered_listed_ = addresses_.size();
  searches_++;
  net::Hello hello = probing_hello();
  hello.cluster_id = {};
  for (const base::Address& address : addresses_) {
    probes_.ask(address, searches_, hello, std::nullopt,
                [this, text = address.text()](const auto& answer) { note_listed_node(text, answer); });
  }
}

void PeerDiscovery::note_listed_node(const std::string& address, const Result<net::ProbeAnswer>& answer) {
  using enum ListedNodes::Finding;
  unanswered_listed_--;
  ListedNodes& known = listed_[address];
  if (!answer.is_ok()) {
    if (known.finding <= kNoAnswer) known = {kNoAnswer, answer.status().message()};
    return;
  }

  const net::Hello& hello = answer->hello;
  const Identity& own = handshake_.identity();
  const bool has_own_instance = hello.instance == own.instance;
  if (handshake_.is_of_another_cluster(hello)) {
    known = {kOtherCluster, address + " belongs to cluster " + hello.cluster_id.text()};
  } else if (has_own_instance && hello.boot_nonce != own.boot_nonce) {
    known = {kOtherCluster, address + " runs a copy of this node"};
  } else if (!has_own_instance ||
             known.finding != kOtherCluster) {  // a name may lead to this node and to others
    known = {kNoOtherCluster};
  }
}

ListedNodes PeerDiscovery::listed_nodes() const {
  using enum ListedNodes::Finding;
  ListedNodes all;
  bool is_complete = true;
  for (const base::Address& address : addresses_) {
    const auto known = listed_.find(address.text());
    if (known == listed_.end()) {
      is_complete = false;
    } else if (known->second.finding == kOtherCluster) {
      return known->second;
    } else if (all.finding != kNoOtherCluster) {
      all = known->second;
    }
  }
  return is_complete ? all : ListedNodes();
}

// Sends hellos to lost members far more often than their links try to connect. It does not wait for a
// connection, because each attempt at a machine that is down would take seconds. A process that hangs gets no
// second hello before it answers; otherwise it would find hundreds of them when it continues.
void PeerDiscovery::probe_lost_members() {
  if (--ticks_to_hello_ > 0) return;
  ticks_to_hello_ = kLostHelloIntervalMs / tick_ms_;
  lost_probes_.cancel_unreached();
  lost_probes_.tick();
  for (const auto& [id, address] : transport_.lost_peers()) {
    if (lost_probes_.awaits(address)) continue;
    net::Hello hello = probing_hello();
    hello.expected_id = id;
    lost_probes_.ask(address, 0, hello, std::nullopt,
                     [this, peer = id](const Result<net::ProbeAnswer>& answer) {
                       if (answer && answer->hello.node_id == peer)
                         transport_.wake(peer);  // the peer is back
                     });
  }
}

}  // namespace dqlite::raft
