#include "raft/membership/replicas.h"

#include <algorithm>
#include <tuple>
#include <utility>

namespace dqlite::raft {
namespace {

// The most silence that a restart of all members forgets. A smaller step costs more writes.
constexpr uint64_t kStoredSilenceStepMs = 10000;
// Time for a new leader to hear the replicas, and the records of the other members. With less, it could act on a stale count.
constexpr uint64_t kFirstRemovalAfterMs = 2000;
// Shorter than the shortest remove_after, or a spare that runs could be removed.
constexpr uint64_t kSpareDialIntervalMs = 500;

bool is_later_record(const ReplicaRecord& one, const ReplicaRecord& other) {
  return std::tie(one.boot_counter, one.returns, one.silent_ms) >
         std::tie(other.boot_counter, other.returns, other.silent_ms);
}

}  // namespace

void Replicas::learn(const ReplicaRecord& heard) {
  if (heard.id == services_.core.self() || services_.core.was_removed(heard.id)) return;
  const auto known = std::ranges::find_if(records_, [&](const ReplicaRecord& each) {
    return each.id == heard.id && each.instance == heard.instance;
  });
  if (known == records_.end() && heard.settings == ReplicaSettings()) return;
  if (known != records_.end() && !is_later_record(heard, *known)) return;

  update(known == records_.end() ? records_.emplace_back() : *known, heard);
  if (!is_current(heard)) return;
  // A dead replica of an unknown version would prevent a higher feature level.
  net::Hello hello;
  hello.node_id = heard.id;
  hello.instance = heard.instance;
  hello.boot_counter = heard.boot_counter;
  hello.feature_level = heard.feature_level;
  const Member* member = services_.core.configuration().find(heard.id);
  if (member == nullptr || member->instance == heard.instance) services_.levels.hello_received(hello);
}

void Replicas::update(ReplicaRecord& record, const ReplicaRecord& next) {
  needs_store_ = needs_store_ || record.id != next.id || record.boot_counter != next.boot_counter ||
                 record.silent_ms / kStoredSilenceStepMs != next.silent_ms / kStoredSilenceStepMs;
  record = next;
}

void Replicas::tick() {
  const auto is_removed = [this](const ReplicaRecord& each) { return services_.core.was_removed(each.id); };
  if (std::erase_if(records_, is_removed) != 0) needs_store_ = true;
  if (leads_majority()) {
    leading_ms_ += static_cast<uint64_t>(services_.options.tick_ms);
    for (ReplicaRecord& record : records_) count_silence(record);
  } else {
    leading_ms_ = 0;
  }
  if (!std::exchange(needs_store_, false)) return;
  // After a failed write, the other members still have the records.
  services_.reader.post([this, records = records_] {
    (void)write_replica_records(services_.disk, services_.options.directory, records);
  });
}

bool Replicas::leads_majority() const {
  const Core& core = services_.core;
  if (core.role() != Role::kLeader) return false;
  const auto answering = std::ranges::count_if(core.configuration().members, [&](const Member& member) {
    return member.role == MemberRole::kVoter && (member.id == core.self() || core.is_in_contact(member.id));
  });
  return std::cmp_greater_equal(answering, core.configuration().quorum());
}

void Replicas::count_silence(ReplicaRecord& record) {
  Core& core = services_.core;
  const Member* member = core.configuration().find(record.id);
  if (member == nullptr || member->instance != record.instance) return;
  const bool counts = is_current(record) && may_expire(*member, record.settings);
  ReplicaRecord next = record;
  if (!counts || core.is_in_contact(record.id) || services_.handshake.is_heard(*member)) {
    if (std::exchange(next.silent_ms, 0) != 0) next.returns++;
    return update(record, next);
  }

  // A spare gets no heartbeats, and may not know this leader.
  const auto tick_ms = static_cast<uint64_t>(services_.options.tick_ms);
  if (member->role == MemberRole::kSpare && record.silent_ms % kSpareDialIntervalMs < tick_ms)
    services_.network.wake(record.id);

  next.silent_ms += tick_ms;
  update(record, next);
  // The core refuses while another change is under way, and the next tick retries.
  if (record.silent_ms >= record.settings.remove_after_ms && leading_ms_ >= kFirstRemovalAfterMs)
    (void)core.remove_member(record.id, ids());
}

bool Replicas::is_current(const ReplicaRecord& record) const {
  return record.boot_counter >= services_.handshake.boot_counter_of(record.instance);
}

ReplicaSettings Replicas::settings_of(const Member& member) const {
  if (member.id == services_.core.self()) return services_.options.replica;
  for (const ReplicaRecord& each : records_) {
    if (each.id == member.id && each.instance == member.instance && is_current(each)) return each.settings;
  }
  return {};
}

std::vector<NodeId> Replicas::ids() const {
  std::vector<NodeId> found;
  for (const Member& member : services_.core.configuration().members) {
    if (settings_of(member).is_standby) found.push_back(member.id);
  }
  return found;
}

std::vector<Member> Replicas::other_members() const {
  std::vector<Member> members = services_.core.configuration().members;
  std::erase_if(members, [this](const Member& member) { return is_replica(member, settings_of(member)); });
  return members;
}

}  // namespace dqlite::raft
