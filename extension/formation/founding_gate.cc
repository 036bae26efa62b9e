#include "extension/formation/founding_gate.h"

#include <algorithm>
#include <cstdlib>
#include <vector>

#include "extension/health/node_condition.h"
#include "extension/start/backoff.h"
#include "raft/net/address.h"

namespace dqlite::extension {
namespace {

using ListedFinding = raft::ListedNodes::Finding;

constexpr const char* kAwaitedMachines = "awaited_machines";
constexpr raft::NodeId kFounderId = 1;

size_t count_voters(const raft::NodeStatus& status) {
  return static_cast<size_t>(std::ranges::count_if(status.members, [](const raft::MemberStatus& member) {
    return member.member.role == raft::MemberRole::kVoter;
  }));
}

size_t count_replicas_in(const raft::net::Addresses& list, const raft::NodeStatus& status) {
  return static_cast<size_t>(std::ranges::count_if(status.members, [&](const raft::MemberStatus& member) {
    return raft::is_replica(member.member, member.replica) &&
           std::ranges::count(list, member.member.address, &raft::net::Address::text) != 0;
  }));
}

}  // namespace

FoundingGate::FoundingGate(vfs::DatabaseSet& databases, RememberedParameters& remembered,
                           ParameterWriter& writer, size_t voters, const std::optional<std::string>& join)
    : databases_(databases),
      writer_(writer),
      voters_(voters),
      join_(join),
      machines_(std::strtoul(remembered.value(kAwaitedMachines).c_str(), nullptr, 10)) {
  if (machines_ == 0 || !join) return;
  const Result<std::vector<raft::net::Address>> list = raft::net::parse_address_list(*join);
  if (!list || list->size() < 2) return;
  list_ = *list;
  machines_ = list->size();
  remembered.set(kAwaitedMachines, std::to_string(list->size()));
}

void FoundingGate::begin(raft::Node& node) {
  const MutexLock lock(mutex_);
  node_ = &node;
  if (join_ && node.node_state() > raft::NodeState::kJoining) begin_check(*join_);
  reconsider();
}

// A list alone does not stop a cluster that was complete, or was founded by a user, because the mistake is on the other machine.
void FoundingGate::begin_check(const std::string& join) {
  knows_join_ = true;
  const Result<raft::net::Addresses> list = raft::net::parse_address_list(join);
  if (!list.is_ok()) return;

  node_->set_discovery_addresses(join);
  checks_listed_nodes_ = machines_ != 0 || list->size() == 1;
}

void FoundingGate::check_join(const std::string& join, Deadline deadline) {
  for (Backoff backoff;;) {
    {
      const MutexLock lock(mutex_);
      if (!knows_join_) begin_check(join);
      if (!checks_listed_nodes_) return;

      const bool has_asked = node_->recent_status().listed_nodes.finding != ListedFinding::kPending;
      reconsider();
      if (has_asked || !checks_listed_nodes_) return;
    }
    if (!backoff.pause(deadline)) return;
  }
}

void FoundingGate::refresh() {
  if (checks_listed_nodes_) members_changed();
}

void FoundingGate::judge_listed_nodes(const raft::NodeStatus& status) {
  const bool is_alone = is_only_member(status) && !node_->replays_history();
  checks_listed_nodes_ = is_alone && status.node_state < raft::NodeState::kRemoved && !is_opened_by_user_;
  const ListedFinding finding =
      checks_listed_nodes_ ? status.listed_nodes.finding : ListedFinding::kNoOtherCluster;
  const bool is_committing = term_ != 0 && held_term_ == 0;

  std::string text;
  if (finding == ListedFinding::kOtherCluster) {
    text = other_cluster_warning(status);
    // A start without join= must not wait for this list, and a start with it stores its size again.
    if (machines_ > 1 && text != objection()) (void)store(1);
    held_term_ = term_;
    const MutexLock applying(databases_.applier().applying());
    if (is_committing) databases_.leadership_lost();
  } else if (!is_committing && finding == ListedFinding::kPending) {
    text = "waiting for the nodes in join= to say whether they belong to another cluster";
  }

  const MutexLock lock(objection_mutex_);
  objection_ = std::move(text);
}

Status FoundingGate::open() {
  DQLITE_TRY(expect(0));
  const MutexLock lock(mutex_);
  is_opened_by_user_ = true;
  has_conflict_ = false;
  reconsider();
  return Status::ok();
}

Status FoundingGate::close() {
  raft::net::Addresses list;
  {
    const MutexLock lock(mutex_);
    is_opened_by_user_ = false;
    list = list_;
  }
  return expect_join(list);
}

// A node with one address founds a cluster only if that is the name of a service with `voters` machines.
Status FoundingGate::expect_join(const raft::net::Addresses& addresses) {
  {
    const MutexLock lock(mutex_);
    knows_join_ = true;
    if (is_opened_by_user_ && list_ == addresses) return Status::ok();  // a waiting open repeats its join
    list_ = addresses;
  }
  return expect(addresses.size() > 1 ? addresses.size() : voters_);
}

Status FoundingGate::expect(size_t machines) {
  const MutexLock lock(mutex_);
  if (machines == machines_) return Status::ok();
  DQLITE_TRY(store(machines));
  machines_ = machines;
  reconsider();
  return Status::ok();
}

Status FoundingGate::store(size_t machines) {
  return writer_.store(kAwaitedMachines, machines == 0 ? "" : std::to_string(machines));
}

void FoundingGate::leadership_gained(raft::Term term) {
  const MutexLock lock(mutex_);
  held_term_ = term_ = term;
  reconsider();
}

void FoundingGate::leadership_lost() {
  const MutexLock lock(mutex_);
  held_term_ = term_ = 0;
  databases_.leadership_lost();
}

void FoundingGate::members_changed() {
  const MutexLock lock(mutex_);
  reconsider();
}

// The second of two members gets no vote if more voters are wanted (raft/core/role_policy.h).
size_t FoundingGate::required_voters() const {
  const size_t machines = machines_;
  const size_t wanted = std::min(machines - std::min(machines, listed_replicas_.load()), voters_);
  return wanted == 2 && voters_ > 2 ? 1 : wanted;
}

// A configuration counts from the moment it is in the log: every later entry needs a majority of its voters.
void FoundingGate::reconsider() {
  if (node_ == nullptr && join_) return;
  if (checks_listed_nodes_) judge_listed_nodes(node_->status());

  if (machines_ != 0 && node_ != nullptr) {
    const raft::NodeStatus status = node_->status();
    const raft::NodeId id = status.identity.node_id;
    listed_replicas_ = count_replicas_in(list_, status);
    const size_t enough = machines_ == 1 ? 2 : required_voters();
    if (id != 0 && !checks_listed_nodes_ && (id != kFounderId || count_voters(status) >= enough)) {
      (void)store(0);  // after a failure the next start finds the same
      machines_ = 0;
    }
  }
  if (!objection().empty()) return;
  if (held_term_ == 0 || required_voters() > 1) return;
  std::lock_guard applying(databases_.applier().applying());  // this may be another thread than the applier
  databases_.leadership_gained(held_term_.exchange(0));
}

bool FoundingGate::is_closed() {
  const MutexLock lock(mutex_);
  if (!objection().empty()) return true;
  return required_voters() > 1 && node_->status().identity.node_id == kFounderId;
}

std::string FoundingGate::objection() const {
  const MutexLock lock(objection_mutex_);
  return objection_;
}

std::string FoundingGate::obstacle() const {
  return held_term_ == 0 ? "" : reason();
}

std::string FoundingGate::reason() const {
  if (std::string text = objection(); !text.empty()) return text;

  const size_t required = required_voters();
  if (required <= 1) return {};
  return "waiting for voters: the new cluster cannot commit until it has " + std::to_string(required) +
         " voters, as required by join=; a machine votes once it has copied the data, unless it has role=standby; "
         "if this persists, check that all machines are running";
}

}  // namespace dqlite::extension
