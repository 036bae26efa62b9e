#include "extension/import/reservations.h"

#include <algorithm>
#include <iterator>

#include "codec/fields.h"
#include "raft/log/node_files.h"

namespace dqlite::extension {
namespace {

// A name that is forgotten costs another inquiry, unless its database has been created.
constexpr size_t kMaxAbsentNames = 10000;

}  // namespace

Status Reservations::load() {
  DQLITE_TRY_VALUE(std::optional<std::vector<Holder>> stored,
                   raft::read_node_file<std::vector<Holder>>(raft::posix_disk(), node_directory_,
                                                             raft::node_files::kReserved));
  if (!stored) return Status::ok();

  const MutexLock saving(saving_);
  const MutexLock lock(mutex_);
  has_file_ = true;
  holders_ = std::move(*stored);
  return Status::ok();
}

Status Reservations::save() {
  const MutexLock saving(saving_);
  const uint64_t current = version();
  if (current == saved_version_) return Status::ok();

  if (const SharedBytes body = encode()) {
    has_file_ = true;
    DQLITE_TRY(
        raft::write_node_file(raft::posix_disk(), node_directory_, raft::node_files::kReserved, *body));
  } else if (has_file_) {
    DQLITE_TRY(raft::remove_node_file(raft::posix_disk(), node_directory_, raft::node_files::kReserved));
    has_file_ = false;
  }

  saved_version_ = current;
  return Status::ok();
}

SharedBytes Reservations::encode() {
  const MutexLock lock(mutex_);
  if (holders_.empty()) return nullptr;
  return std::make_shared<const Bytes>(write_fields(holders_));
}

Reservations::Holder Reservations::holder_for(const raft::MachineData& machine) {
  Holder holder{.machine = {machine.instance, machine.address}, .is_partial = machine.summary->is_partial()};
  for (const raft::SummarizedFile& file : machine.summary->files()) holder.names.push_back(file.name);
  std::ranges::sort(holder.names);
  return holder;
}

void Reservations::changed() {
  std::erase_if(holders_, [](const Holder& each) { return each.names.empty() && !each.is_partial; });
  version_++;
}

void Reservations::replace(const std::vector<raft::MachineData>& machines) {
  const raft::DataComparison comparison = raft::compare_data(machines);
  std::vector<Holder> holders;
  for (const raft::MachineData& machine : machines) {
    Holder& holder = holders.emplace_back(holder_for(machine));
    for (const auto& [name, instance] : comparison.decided) {
      if (instance == machine.instance) holder.names.push_back(name);
    }
    std::ranges::sort(holder.names);
  }

  const MutexLock lock(mutex_);
  holders_ = std::move(holders);
  changed();
}

Status Reservations::replace(const SharedBytes& encoded) {
  std::vector<Holder> holders;
  if (encoded != nullptr && !read_fields(*encoded, holders))
    return {Code::kCorrupt, "malformed list of reserved database names received"};

  const MutexLock lock(mutex_);
  holders_ = std::move(holders);
  changed();
  return Status::ok();
}

void Reservations::add(const raft::MachineData& machine) {
  Holder added = holder_for(machine);
  const MutexLock lock(mutex_);
  const auto known =
      std::ranges::find(holders_, machine.instance, [](const Holder& each) { return each.machine.instance; });
  if (known == holders_.end()) {
    holders_.push_back(std::move(added));
    return changed();
  }

  if (known->is_partial && !added.is_partial) known->names.clear();
  std::vector<std::string> all;
  std::ranges::set_union(known->names, added.names, std::back_inserter(all));
  if (all == known->names && known->is_partial == added.is_partial) return;

  known->names = std::move(all);
  known->is_partial = added.is_partial;
  changed();
}

uint64_t Reservations::version() {
  const MutexLock lock(mutex_);
  return version_;
}

bool Reservations::is_empty() {
  const MutexLock lock(mutex_);
  return holders_.empty();
}

bool Reservations::has_holder(uint64_t instance) {
  const MutexLock lock(mutex_);
  return std::ranges::any_of(holders_,
                             [instance](const Holder& each) { return each.machine.instance == instance; });
}

bool Reservations::is_partial(uint64_t instance) {
  const MutexLock lock(mutex_);
  return std::ranges::any_of(holders_, [instance](const Holder& each) {
    return each.machine.instance == instance && each.is_partial;
  });
}

std::vector<std::string> Reservations::names() {
  const MutexLock lock(mutex_);
  std::vector<std::string> all;
  for (const Holder& holder : holders_) all.insert(all.end(), holder.names.begin(), holder.names.end());
  return all;
}

std::vector<Reservations::Machine> Reservations::holders_of(const std::string& name) {
  std::vector<Machine> machines;
  const MutexLock lock(mutex_);
  for (const Holder& holder : holders_) {
    const auto [first, end] = std::equal_range(holder.names.begin(), holder.names.end(), name);
    const bool is_decided = end - first > 1;
    if (is_decided) return {holder.machine};

    const bool may_have_it = holder.is_partial && !holder.absent.contains(name);
    if (may_have_it || first != end) machines.push_back(holder.machine);
  }
  return machines;
}

void Reservations::release(const std::string& name, uint64_t instance) {
  const MutexLock lock(mutex_);
  size_t released = 0;
  for (Holder& holder : holders_) {
    if (holder.machine.instance != instance) continue;
    released += std::erase(holder.names, name);
    if (holder.absent.size() >= kMaxAbsentNames) holder.absent.clear();
    if (holder.is_partial) holder.absent.insert(name);
  }
  if (released != 0) changed();
}

// `is_replicated` takes other locks, so it is called without the mutex.
void Reservations::release_names(const std::function<bool(const std::string&)>& is_replicated) {
  std::vector<std::string> ended = names();
  std::erase_if(ended, std::not_fn(is_replicated));
  if (ended.empty()) return;
  std::ranges::sort(ended);

  const MutexLock lock(mutex_);
  for (Holder& holder : holders_)
    std::erase_if(holder.names,
                  [&ended](const auto& name) { return std::ranges::binary_search(ended, name); });
  changed();
}

void Reservations::follow_members(const std::vector<raft::MemberStatus>& members) {
  std::set<uint64_t> instances;
  std::set<std::string> addresses;
  for (const raft::MemberStatus& each : members) {
    instances.insert(each.member.instance);
    addresses.insert(each.member.address);
  }

  const MutexLock lock(mutex_);
  size_t changes = std::erase_if(holders_, [&](const Holder& each) {
    return !instances.contains(each.machine.instance) &&
           (each.has_joined || addresses.contains(each.machine.address));
  });
  for (Holder& holder : holders_) {
    if (instances.contains(holder.machine.instance) && !std::exchange(holder.has_joined, true)) changes++;
  }
  if (changes != 0) changed();
}

bool Reservations::release_missing_machines() {
  const MutexLock lock(mutex_);
  if (std::erase_if(holders_, [](const Holder& each) { return !each.has_joined; }) == 0) return false;

  changed();
  return true;
}

}  // namespace dqlite::extension
