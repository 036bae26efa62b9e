#include "extension/node/founding_gate.h"

#include <algorithm>
#include <cstdlib>
#include <vector>

#include "raft/net/address.h"

namespace dqlite::extension {
namespace {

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

FoundingGate::FoundingGate(vfs::DatabaseSet& databases, RememberedParameters& remembered, size_t voters,
                           const std::optional<std::string>& join)
    : databases_(databases),
      voters_(voters),
      machines_(std::strtoul(remembered.value(kAwaitedMachines).c_str(), nullptr, 10)) {
  if (machines_ == 0 || !join) return;
  const Result<std::vector<raft::net::Address>> list = raft::net::parse_address_list(*join);
  if (!list || list->size() < 2) return;
  list_ = *list;
  machines_ = list->size();
  remembered.set(kAwaitedMachines, std::to_string(list->size()));
}

void FoundingGate::begin(const raft::Node& node) {
  const MutexLock lock(mutex_);
  node_ = &node;
  reconsider();
}

// A node with one address founds a cluster only if that is the name of a service with `voters` machines.
Status FoundingGate::expect_join(const raft::net::Addresses& addresses) {
  {
    const MutexLock lock(mutex_);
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
  DQLITE_TRY_VALUE(RememberedParameters remembered,
                   RememberedParameters::read(databases_.paths().node_directory));
  remembered.set(kAwaitedMachines, machines == 0 ? "" : std::to_string(machines));
  return remembered.save();
}

void FoundingGate::leadership_gained(raft::Term term) {
  const MutexLock lock(mutex_);
  held_term_ = term;
  reconsider();
}

void FoundingGate::leadership_lost() {
  const MutexLock lock(mutex_);
  held_term_ = 0;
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
  if (machines_ != 0 && node_ != nullptr) {
    const raft::NodeStatus status = node_->status();
    const raft::NodeId id = status.identity.node_id;
    listed_replicas_ = count_replicas_in(list_, status);
    const size_t enough = machines_ == 1 ? 2 : required_voters();
    if (id != 0 && (id != kFounderId || count_voters(status) >= enough)) {
      (void)store(0);  // after a failure the next start finds the same
      machines_ = 0;
    }
  }
  if (held_term_ == 0 || required_voters() > 1) return;
  std::lock_guard applying(databases_.applier().applying());  // this may be another thread than the applier
  databases_.leadership_gained(held_term_.exchange(0));
}

bool FoundingGate::is_closed() {
  const MutexLock lock(mutex_);
  return required_voters() > 1 && node_->status().identity.node_id == kFounderId;
}

std::string FoundingGate::obstacle() const {
  const size_t required = required_voters();
  if (held_term_ == 0 || required <= 1) return {};
  return "waiting for voters: the new cluster cannot commit until it has " + std::to_string(required) +
         " voters, as required by join=; start the other machines (one with role=standby never votes)";
}

}  // namespace dqlite::extension
