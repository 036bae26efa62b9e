#include "extension/node/import/reservations.h"

#include <algorithm>
#include <iterator>

#include "codec/checksum.h"
#include "codec/fields.h"

namespace dqlite::extension {
namespace {

// A name that is forgotten costs another inquiry, unless its database has been created.
constexpr size_t kMaxEndedNames = 10000;
// An edition begins with the boot counter, because a holder without reservations stores nothing.
constexpr int kEditionBitsPerBoot = 32;

}  // namespace

bool Reservations::Holder::may_have(const std::string& name) const {
  return std::ranges::binary_search(names, name) || (is_partial && !ended.contains(name));
}

bool Reservations::Holder::unite(const Holder& other) {
  if (is_partial && !other.is_partial) names.clear();
  std::vector<std::string> all;
  std::ranges::set_union(names, other.names, std::back_inserter(all));
  if (all == names && is_partial == other.is_partial) return false;

  names = std::move(all);
  stamp.is_from_founding = false;
  is_partial = other.is_partial;
  return true;
}

// Applies rules 3 and 4 to a copy of the same edition.
bool Reservations::Holder::reconcile(Holder copy) {
  stamp.is_amended |= copy.stamp.is_amended;
  if (!stamp.is_amended)
    return std::erase_if(
               names, [&](const auto& name) { return !std::ranges::binary_search(copy.names, name); }) != 0;
  if (copy.is_partial && !is_partial) return false;

  if (copy.stamp.last_drop <= stamp.last_drop) copy.release(ended);
  stamp.last_drop = std::max(stamp.last_drop, copy.stamp.last_drop);
  return unite(copy);
}

bool Reservations::Holder::release(const std::set<std::string>& released) {
  if (ended.size() >= kMaxEndedNames) ended.clear();
  std::ranges::copy_if(released, std::inserter(ended, ended.end()),
                       [this](const auto& name) { return may_have(name); });
  return std::erase_if(names, [&](const auto& name) { return released.contains(name); }) != 0;
}

Reservations::Holder Reservations::holder_for(const raft::MachineData& machine) {
  Holder holder{
      .instance = machine.instance, .address = machine.address, .is_partial = machine.summary->is_partial()};
  for (const raft::SummarizedFile& file : machine.summary->files()) holder.names.push_back(file.name);
  std::ranges::sort(holder.names);
  return holder;
}

Reservations::Holder* Reservations::find(uint64_t instance) {
  const auto found = std::ranges::find(holders_, instance, &Holder::instance);
  return found == holders_.end() ? nullptr : &*found;
}

SharedBytes Reservations::encode() {
  if (is_empty()) return nullptr;
  return std::make_shared<const Bytes>(offer());
}

Result<std::vector<Reservations::Holder>> Reservations::decode(ByteView encoded) {
  const Status malformed(Code::kCorrupt, "malformed list of reserved database names received");
  std::vector<Holder> holders;
  if (!encoded.empty() && !read_fields(encoded, holders)) return malformed;
  if (holders.empty() || !holders.back().is_empty()) return holders;

  const Bytes stamps(holders.back().address.begin(), holders.back().address.end());
  holders.pop_back();
  FieldReader reader(stamps);
  for (Holder& holder : holders) reader(holder.stamp);
  if (!reader.is_valid()) return malformed;
  return holders;
}

void Reservations::replace(const std::vector<raft::MachineData>& machines) {
  const raft::DataComparison comparison = raft::compare_data(machines);
  std::vector<Holder> holders;
  for (const raft::MachineData& machine : machines) {
    Holder& holder = holders.emplace_back(holder_for(machine));
    holder.stamp = {.is_amended = false, .is_from_founding = true};
    for (const auto& [name, instance] : comparison.decided) {
      if (instance == machine.instance) holder.names.push_back(name);
    }
    std::ranges::sort(holder.names);
  }
  std::erase_if(holders, std::mem_fn(&Holder::is_empty));

  const MutexLock lock(mutex_);
  holders_ = std::move(holders);
  version_++;
}

Status Reservations::replace(const SharedBytes& encoded) {
  DQLITE_TRY_VALUE(std::vector<Holder> holders, decode(encoded == nullptr ? ByteView() : *encoded));

  const MutexLock lock(mutex_);
  holders_ = std::move(holders);
  version_++;
  return Status::ok();
}

Reservations::Holder& Reservations::add(const raft::MachineData& machine, raft::Index last_drop) {
  if (find(machine.instance) == nullptr) holders_.push_back({machine.instance, machine.address});
  Holder& holder = *find(machine.instance);
  holder.stamp.last_drop = std::max(holder.stamp.last_drop, last_drop);
  holder.ended.clear();
  if (holder.unite(holder_for(machine))) round_++;
  version_++;
  return holder;
}

void Reservations::announce(const raft::NodeStatus& status, const raft::SharedSummary& files,
                            raft::Index last_drop) {
  const MutexLock lock(mutex_);
  self_ = status.identity.instance;
  has_announced_ = true;
  round_++;

  Holder& own = add({self_, status.address, files}, last_drop);
  own.has_joined = true;
  const uint64_t previous = std::max(own.stamp.edition, status.identity.boot_counter << kEditionBitsPerBoot);
  own.stamp = {previous + 1, false, last_drop, status.commit_index, own.stamp.is_from_founding};
}

void Reservations::amend(const raft::MachineData& machine, raft::Index last_drop) {
  const MutexLock lock(mutex_);
  add(machine, last_drop).stamp.is_amended = true;
}

uint64_t Reservations::version() {
  const MutexLock lock(mutex_);
  return version_;
}

bool Reservations::is_empty() {
  const MutexLock lock(mutex_);
  return std::ranges::all_of(holders_, &Holder::is_empty);
}

bool Reservations::is_partial(uint64_t instance) {
  const MutexLock lock(mutex_);
  const Holder* holder = find(instance);
  return holder != nullptr && holder->is_partial;
}

std::vector<std::string> Reservations::names(uint64_t instance) {
  const MutexLock lock(mutex_);
  std::vector<std::string> all;
  for (const Holder& holder : holders_) {
    if (instance == 0 || instance == holder.instance)
      all.insert(all.end(), holder.names.begin(), holder.names.end());
  }
  return all;
}

std::vector<Reservations::Machine> Reservations::holders_of(const std::string& name) {
  std::vector<Machine> machines;
  const MutexLock lock(mutex_);
  for (const Holder& holder : holders_) {
    const auto [first, end] = std::equal_range(holder.names.begin(), holder.names.end(), name);
    const bool is_decided = end - first > 1;
    if (is_decided) return {holder.machine()};
    if (holder.may_have(name)) machines.push_back(holder.machine());
  }
  return machines;
}

std::optional<Reservations::Machine> Reservations::own_reservation(const std::string& name) {
  const MutexLock lock(mutex_);
  const Holder* own = find(self_);
  if (own == nullptr || !own->may_have(name)) return std::nullopt;
  return own->machine();
}

void Reservations::release(const std::string& name, const Machine& machine) {
  const MutexLock lock(mutex_);
  Holder* holder = find(machine.instance);
  if (holder != nullptr && holder->stamp.edition == machine.edition && holder->release({name})) version_++;
}

// `is_replicated` takes other locks, so it is called without the mutex.
void Reservations::release_names(const std::function<bool(const std::string&)>& is_replicated,
                                 raft::Index applied) {
  std::set<std::string> replicated;
  std::ranges::copy_if(names(), std::inserter(replicated, replicated.end()), is_replicated);

  const MutexLock lock(mutex_);
  for (Holder& holder : holders_) {
    if (holder.stamp.last_drop <= applied && holder.release(replicated)) version_++;
  }
}

void Reservations::release_dropped(const std::string& name, raft::Index drop) {
  const MutexLock lock(mutex_);
  for (Holder& holder : holders_) {
    if (drop <= holder.stamp.last_drop || !holder.release({name})) continue;
    version_++;
    round_++;
  }
}

bool Reservations::remove_holders(const std::function<bool(const Holder&)>& has_left) {
  for (const Holder& holder : holders_) {
    if (has_left(holder)) removed_[holder.instance] = holder.stamp.edition;
  }
  if (std::erase_if(holders_, has_left) == 0) return false;

  version_++;
  return true;
}

void Reservations::follow_members(const raft::NodeStatus& status) {
  std::set<uint64_t> instances;
  std::set<std::string> addresses;
  for (const raft::MemberStatus& each : status.members) {
    instances.insert(each.member.instance);
    addresses.insert(each.member.address);
  }
  if (!instances.contains(status.identity.instance)) return;

  const MutexLock lock(mutex_);
  self_ = status.identity.instance;
  std::erase_if(removed_, [&](const auto& each) { return instances.contains(each.first); });
  remove_holders([&](const Holder& each) {
    // A forced recovery can leave the leader with a lower index.
    const bool lags =
        status.commit_index < each.stamp.member_at && status.node_state != raft::NodeState::kLeader;
    return !lags && !instances.contains(each.instance) &&
           (each.has_joined || addresses.contains(each.address));
  });

  for (Holder& holder : holders_) {
    if (!instances.contains(holder.instance) || std::exchange(holder.has_joined, true)) continue;
    holder.stamp.member_at = status.commit_index;
    version_++;
  }
}

bool Reservations::release_missing_machines() {
  const MutexLock lock(mutex_);
  return remove_holders([](const Holder& each) { return !each.has_joined && !each.is_empty(); });
}

// --- the exchange between members ---

uint64_t Reservations::digest() {
  const MutexLock lock(mutex_);
  if (std::exchange(digest_version_, version_) == version_) return digest_;

  digest_ = 0;
  for (const Holder& holder : holders_)
    digest_ += codec::checksum(write_fields(holder, holder.stamp.edition));
  return digest_;
}

Bytes Reservations::offer(std::optional<uint64_t> known_digest) {
  if (known_digest && *known_digest == digest()) return {};

  const MutexLock lock(mutex_);
  Bytes stamps;
  FieldWriter writer(stamps);
  for (const Holder& holder : holders_) writer(holder.stamp);

  Bytes lists = write_fields(static_cast<uint32_t>(holders_.size() + 1));
  FieldWriter appender(lists);
  for (const Holder& holder : holders_) appender(holder);
  appender(Holder{.address = {stamps.begin(), stamps.end()}, .has_joined = true});
  return lists;
}

Status Reservations::merge(ByteView offered) {
  DQLITE_TRY_VALUE(std::vector<Holder> holders, decode(offered));

  const MutexLock lock(mutex_);
  for (Holder& holder : holders) merge_holder(std::move(holder));
  return Status::ok();
}

void Reservations::merge_holder(Holder other) {
  const auto removed = removed_.find(other.instance);
  if (removed != removed_.end() && other.stamp.edition <= removed->second) return;

  Holder* known = find(other.instance);
  if (known == nullptr) {
    // A member gets the founder's lists when it joins, so it has released this one, perhaps before a restart.
    if (!other.has_joined && !other.stamp.is_amended) return;
    holders_.push_back(std::move(other));
  } else if (other.stamp.edition <= known->stamp.edition) {
    if (other.has_joined && !std::exchange(known->has_joined, true)) version_++;
    known->stamp.member_at = std::max(known->stamp.member_at, other.stamp.member_at);
    if (other.stamp.edition == known->stamp.edition && known->reconcile(std::move(other))) version_++;
    return;
  } else if (other.instance == self_ && has_announced_) {
    known->stamp.edition = other.stamp.edition + 1;  // a restored directory has an earlier boot counter
  } else {
    *known = std::move(other);
  }
  version_++;
  round_++;
}

uint64_t Reservations::round() {
  const MutexLock lock(mutex_);
  return round_;
}

void Reservations::suspect_stale() {
  const MutexLock lock(mutex_);
  round_++;
}

// A member that has restarted may not have saved what it was told. Members without a vote learn from the voters.
std::vector<raft::MemberStatus> Reservations::uninformed(const raft::NodeStatus& status) {
  const auto votes = [](const raft::MemberStatus& each) {
    return each.member.role == raft::MemberRole::kVoter;
  };
  const bool is_voter =
      std::ranges::any_of(status.members, [&](const auto& each) { return each.is_self && votes(each); });

  const MutexLock lock(mutex_);
  std::vector<raft::MemberStatus> due;
  if (holders_.empty()) return due;
  for (const raft::MemberStatus& each : status.members) {
    if (each.is_self || each.member.role == raft::MemberRole::kSpare || (!is_voter && !votes(each))) continue;
    const auto last = informed_.find(each.member.instance);
    if (last == informed_.end() || last->second != std::pair(each.boot_counter, round_)) due.push_back(each);
  }
  return due;
}

void Reservations::note_informed(const raft::MemberStatus& peer, uint64_t round) {
  const MutexLock lock(mutex_);
  informed_[peer.member.instance] = {peer.boot_counter, round};
}

bool Reservations::has_majority(const raft::NodeStatus& status, const std::set<raft::NodeId>& answered) {
  size_t voters = 0;
  size_t heard = 0;
  for (const raft::MemberStatus& each : status.members) {
    if (each.member.role != raft::MemberRole::kVoter) continue;
    voters++;
    if (each.is_self || answered.contains(each.member.id)) heard++;
  }
  return voters == 0 || heard > voters / 2;
}

}  // namespace dqlite::extension
