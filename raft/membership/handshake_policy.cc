#include "raft/membership/handshake_policy.h"

#include <algorithm>

#include "raft/net/peer_version.h"
#include "raft/recovery/force_new_cluster.h"

namespace dqlite::raft {

namespace {

std::string name_of(const net::Hello& hello) {
  return "member " + std::to_string(hello.node_id) + (hello.address.empty() ? "" : " at " + hello.address);
}

}  // namespace

Status refusal_to_removed(const std::string& name) {
  return {Code::kNotFound,
          name +
              " was removed from the cluster; to add it again, move its directory away and let it join "
              "again (it can keep its address)"};
}

Status refusal_of_removed() {
  return {Code::kRefused,
          "this node was removed from its cluster, and its data is no longer updated; to add "
          "it again, stop its process, move its directory away, and let it join again (it can keep "
          "its address)"};
}

void HandshakePolicy::set_identity(const Identity& identity, const std::string& address) {
  identity_ = identity;
  address_ = address;
}

std::optional<Placement> HandshakePolicy::placement_of(NodeId id) const {
  if (id == identity_.node_id) return placement_;
  const auto found = placements_.find(id);
  return found == placements_.end() ? std::nullopt : std::optional<Placement>(found->second);
}

std::optional<bool> HandshakePolicy::has_archive(NodeId id) const {
  const auto found = libraries_.find(id);
  if (found == libraries_.end()) return std::nullopt;
  return found->second.has_archive;
}

std::string HandshakePolicy::version_of(const Member& member) const {
  if (member.id == identity_.node_id) return DQLITE_VERSION;
  const auto found = libraries_.find(member.id);
  const bool is_current =
      found != libraries_.end() && found->second.boot_counter >= newest(member.instance).counter;
  return is_current ? found->second.version : "";
}

bool HandshakePolicy::needs_hello(const Member& member) const {
  return alive_.contains(member.instance) && version_of(member).empty();
}

net::Hello HandshakePolicy::make_hello(NodeId to) const {
  net::Hello hello;
  // A cluster id without a node id is only being prepared, and is not told to others.
  if (identity_.node_id != 0) hello.cluster_id = identity_.cluster_id;
  hello.node_id = identity_.node_id;
  hello.instance = identity_.instance;
  hello.boot_counter = identity_.boot_counter;
  hello.boot_nonce = identity_.boot_nonce;
  hello.address = address_;
  hello.failure_domain = placement_.failure_domain;
  hello.weight = placement_.weight;
  hello.url = placement_.url;
  hello.replica = replica_;
  hello.feature_level = kSupportedFeatureLevel;
  if (identity_.node_id != 0 && peer_records_.speak) {
    hello.peer_record = peer_records_.speak(to);
    hello.ended_start = ended_start(to);
    hello.has_archive = has_archive_;
    hello.release = DQLITE_VERSION;
  }
  return hello;
}

// Newest start of the receiver, if that process has ended. A process that was started from an
// older directory learns from it that it may replace that process, as a member that was restored: with a
// higher number, and with its vote suspended until it is repaired.
std::optional<net::MemberStart> HandshakePolicy::ended_start(NodeId id) const {
  const Member* member = configuration_.find(id);
  if (member == nullptr) return std::nullopt;
  const Boot known = newest(member->instance);
  const auto alive = alive_.find(member->instance);
  const bool may_run = known.nonce == 0 ? !has_listened_
                                        : (alive != alive_.end() && alive->second == known.nonce) ||
                                              (hears_ && hears_(member->instance, known.nonce));
  if (known.counter == 0 || may_run) return std::nullopt;
  return net::MemberStart{known.counter, known.nonce};
}

bool HandshakePolicy::is_older_than(const net::MemberStart& start) const {
  const bool is_other = start.nonce != 0 && start.nonce != identity_.boot_nonce;
  return start.counter > identity_.boot_counter || (start.counter == identity_.boot_counter && is_other);
}

Status HandshakePolicy::judge_hello(const net::Hello& hello) {
  // A node without an id wants to join. A member sends such a hello, too, but with its cluster's id, to ask
  // whether this node is of the same cluster.
  if (hello.node_id == 0) return hello.cluster_id.is_set() ? judge_cluster(hello) : Status::ok();
  if (identity_.node_id == 0) return not_a_member();
  if (is_of_removed(hello)) return refusal_to_removed(name_of(hello));
  if (hello.expected_id != 0 && hello.expected_id != identity_.node_id &&
      hello.cluster_id == identity_.cluster_id) {
    (void)judge_sighting(hello);  // members that have exchanged their addresses find each other in this way
    return {Code::kRefused, formatted("member {} was expected at {}, but this is member {}",
                                      hello.expected_id, address_, identity_.node_id)};
  }
  return welcome(hello);
}

std::string HandshakePolicy::address_of(const Member& member) const {
  if (member.id == identity_.node_id && !address_.empty()) return address_;

  const auto known = boots_.find(member.instance);
  if (known == boots_.end() || known->second.address.empty()) return member.address;
  return known->second.address;
}

bool HandshakePolicy::is_heard(const Member& member) const {
  const Boot known = newest(member.instance);
  return known.nonce != 0 && hears_ && hears_(member.instance, known.nonce);
}

Status HandshakePolicy::judge_answer(NodeId peer, const net::Hello& answer) {
  if (answer.node_id != peer) {
    return {Code::kRefused,
            "member " + std::to_string(peer) + " was expected, but this is " +
                (answer.node_id == 0 ? "a node that does not belong to a cluster" : name_of(answer))};
  }
  return welcome(answer);
}

// Judges a hello that was meant for this very member, so its peer record counts.
Status HandshakePolicy::welcome(const net::Hello& hello) {
  Status judged = judge_member(hello);
  if (judged && peer_records_.listen) peer_records_.listen(hello);
  return judged;
}

bool HandshakePolicy::has_left(const ClusterId& cluster) const {
  const std::vector<ClusterId>& former = identity_.former_clusters;
  return std::find(former.begin(), former.end(), cluster) != former.end();
}

bool HandshakePolicy::is_of_another_cluster(const net::Hello& hello) const {
  // A node that has joined a recovered cluster at a lost member's address is where it belongs.
  const bool is_predecessor =
      identity_.cluster_id == successor_of(hello.cluster_id, identity_.cluster_id.high);
  return hello.cluster_id.is_set() && hello.cluster_id != identity_.cluster_id &&
         !has_left(hello.cluster_id) && !is_predecessor;
}

bool HandshakePolicy::shows_departure(NodeId id, const net::Hello& answer) const {
  const Member* member = configuration_.find(id);
  return member != nullptr && answer.node_id == id && answer.instance == member->instance &&
         answer.cluster_id == successor_of(identity_.cluster_id, answer.cluster_id.high) &&
         !is_outdated(answer) && !runs_elsewhere(answer);
}

Status HandshakePolicy::judge_cluster(const net::Hello& hello) const {
  if (identity_.node_id == 0) return not_a_member();
  if (hello.cluster_id == identity_.cluster_id) return Status::ok();
  if (has_left(hello.cluster_id)) {
    return {Code::kRefused,
            formatted("the node at {} became a new cluster through dqlite_recover('force') when most members "
                      "of cluster {} were considered lost, but the node at {} still belongs to the old "
                      "cluster. Data written since then is in the new cluster; stop the old member's "
                      "process, move its directory away, and let it join {}",
                      address_, hello.cluster_id.text(), hello.address, address_)};
  }
  return {Code::kRefused,
          formatted("cluster id mismatch: the node at {} belongs to cluster {}, but the node at {} belongs "
                    "to cluster {}",
                    hello.address, hello.cluster_id.text(), address_, identity_.cluster_id.text())};
}

Status HandshakePolicy::not_a_member() const {
  return {Code::kNoQuorum, "the node at " + address_ + " does not belong to a cluster yet"};
}

bool HandshakePolicy::is_of_removed(const net::Hello& hello) const {
  return hello.cluster_id == identity_.cluster_id && was_removed_ && was_removed_(hello.node_id);
}

Status HandshakePolicy::judge_member(const net::Hello& hello) {
  DQLITE_TRY(judge_cluster(hello));
  if (hello.node_id == identity_.node_id) {
    return {Code::kRefused,
            name_of(hello) + " has the same id as the node at " + address_ +
                ": one directory is a copy of the other; stop the node that uses the copy, move its "
                "directory away, and let it join with an address of its own"};
  }
  const Member* member = configuration_.find(hello.node_id);
  if (member != nullptr && member->instance != hello.instance) {
    return {Code::kRefused, name_of(hello) + " is not the node that joined with this id; " + kJoinAnew};
  }
  return judge_boot(hello);
}

Status HandshakePolicy::judge_boot(const net::Hello& hello) {
  if (is_outdated(hello)) return judge_again(hello);
  if (runs_elsewhere(hello)) {
    return {Code::kBusy,
            name_of(hello) +
                " is already running as another process, and two processes with the same identity "
                "could vote twice. Stop one of them; if this directory is a copy, stop this process, " +
                kJoinAnew};
  }
  placements_[hello.node_id] = {hello.failure_domain, hello.weight, hello.url};
  libraries_[hello.node_id] = {hello.boot_counter, hello.release, hello.has_archive};
  remember(hello.instance, {hello.boot_counter, hello.boot_nonce, hello.address});
  return judge_level(hello);
}

Status HandshakePolicy::judge_level(const net::Hello& hello) const {
  DQLITE_TRY(net::check_peer_version(name_of(hello), hello.release, hello.feature_level));
  if (hello.feature_level >= configuration_.feature_level) return Status::ok();
  return {Code::kRefused, name_of(hello) +
                              " runs an older version that does not support the cluster's feature level " +
                              std::to_string(configuration_.feature_level) + "; upgrade that member"};
}

Status HandshakePolicy::judge_again(const net::Hello& hello) const {
  if (!is_outdated(hello)) return judge_level(hello);
  return {Code::kRefused,
          formatted("{} was started from a copied or restored directory (it has boot counter {}, but boot "
                    "counter {} was already seen). If the original is running, stop this process and use the "
                    "original; otherwise, {}",
                    name_of(hello), hello.boot_counter, newest(hello.instance).counter, kJoinAnew)};
}

bool HandshakePolicy::is_outdated(const net::Hello& hello) const {
  const Boot known = newest(hello.instance);
  const bool is_other_process =
      hello.boot_counter == known.counter && known.nonce != 0 && hello.boot_nonce != known.nonce;
  return hello.boot_counter < known.counter || is_other_process;
}

bool HandshakePolicy::runs_elsewhere(const net::Hello& hello) const {
  const Boot known = newest(hello.instance);
  if (known.nonce == 0 || known.nonce == hello.boot_nonce) return false;
  const auto alive = alive_.find(hello.instance);
  return (alive != alive_.end() && alive->second == known.nonce) ||
         (hears_ && hears_(hello.instance, known.nonce));
}

// Newest start of a member that this node knows. Its nonce is 0 if an earlier process of this node heard of
// it.
HandshakePolicy::Boot HandshakePolicy::newest(uint64_t instance) const {
  const auto known = boots_.find(instance);
  const uint64_t durable = boot_memory_.peer_boot_counter(instance);
  if (known == boots_.end() || known->second.counter < durable) return {durable, 0};
  return known->second;
}

void HandshakePolicy::remember(uint64_t instance, const Boot& boot) {
  Boot& known = boots_[instance];
  has_news_ = has_news_ || known != boot;
  known = boot;
  if (boot.counter <= boot_memory_.peer_boot_counter(instance)) return;
  // A failed write loses nothing but the memory of this start.
  reader_.post(
      [this, instance, counter = boot.counter] { (void)boot_memory_.remember_peer(instance, counter); });
}

net::BootReport HandshakePolicy::report() const {
  net::BootReport report;
  for (const Member& member : configuration_.members) {
    if (member.instance == identity_.instance) {
      report.starts.push_back(
          {member.instance, identity_.boot_counter, identity_.boot_nonce, false, address_});
      continue;
    }
    const Boot known = newest(member.instance);
    if (member.instance == 0 || known.counter == 0) continue;
    const bool is_alive = known.nonce != 0 && hears_ && hears_(member.instance, known.nonce);
    report.starts.push_back({member.instance, known.counter, known.nonce, is_alive, known.address});
  }
  return report;
}

Status HandshakePolicy::learn(const net::BootReport& report, bool from_leader) {
  if (from_leader) alive_.clear();
  for (const net::BootReport::Start& start : report.starts) {
    if (start.instance == identity_.instance) {
      if (!from_leader || !is_older_than({start.counter, start.nonce})) continue;
      // A hello says the same (`ended_start`), but the leader may have connected before it knew of that start.
      // The nonce is 0 if that start is known only from a member's disk.
      if (!start.is_alive) {
        peer_records_.succeed({start.counter, start.nonce});
        continue;
      }
      return {
          Code::kPoisoned,
          formatted("this node was started from a copied or restored directory, or a copy of its directory "
                    "was started: this process has boot counter {}, but the leader knows another process "
                    "with boot counter {}. If that process is running, use it; otherwise, {}",
                    identity_.boot_counter, start.counter, kJoinAnew)};
    }
    const Boot known = newest(start.instance);
    const bool is_newer = start.counter > known.counter;
    const bool names_it = start.counter == known.counter && start.nonce != 0 && start.nonce != known.nonce &&
                          (known.nonce == 0 || from_leader);
    const bool is_heard = known.nonce != 0 && hears_ && hears_(start.instance, known.nonce);
    const bool says_where = start.counter == known.counter && start.nonce == known.nonce &&
                            known.address.empty() && !start.address.empty();
    if (says_where || ((is_newer || names_it) && (from_leader || !is_heard)))
      remember(start.instance, {start.counter, start.nonce, start.address});
    if (from_leader && start.is_alive) alive_[start.instance] = start.nonce;
  }
  return Status::ok();
}

}  // namespace dqlite::raft
