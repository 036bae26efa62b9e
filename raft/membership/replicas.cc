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
// Records of removed members are in every boot report. A node whose record was dropped cannot rejoin by itself.
constexpr size_t kMaxFormerMembers = 100;

bool is_expired(const ReplicaRecord& record) {
  return record.settings.remove_after_ms != 0 && record.silent_ms >= record.settings.remove_after_ms;
}

}  // namespace

void Replicas::learn(const ReplicaRecord& heard) {
  if (heard.id == services_.core.self()) return;
  const auto known = std::ranges::find_if(records_, [&](const ReplicaRecord& each) {
    return each.id == heard.id && each.instance == heard.instance;
  });
  if (known == records_.end() && heard.settings == ReplicaSettings()) return;
  if (known != records_.end() && !supersedes(heard, *known)) return;

  update(known == records_.end() ? records_.emplace_back() : *known, heard);
  if (!is_current(heard) || services_.core.was_removed(heard.id)) return;
  // A dead replica of an unknown version would prevent a higher feature level.
  net::Hello hello;
  hello.node_id = heard.id;
  hello.instance = heard.instance;
  hello.boot_counter = heard.boot_counter;
  hello.feature_level = heard.feature_level;
  const Member* member = services_.core.configuration().find(heard.id);
  if (member == nullptr || member->instance == heard.instance) services_.levels.hello_received(hello);
}

// A start after the removal does not count. Only members that have not learned of the removal accept its hello.
bool Replicas::supersedes(const ReplicaRecord& heard, const ReplicaRecord& known) const {
  const Core& core = services_.core;
  const bool is_leaving = core.committed_configuration().find(known.id) != nullptr &&
                          core.configuration().find(known.id) == nullptr;
  if (heard.boot_counter != known.boot_counter && !is_leaving && !core.was_removed(known.id))
    return heard.boot_counter > known.boot_counter;

  return std::tie(heard.returns, heard.silent_ms) > std::tie(known.returns, known.silent_ms);
}

// Makes the record supersede all its copies. The log index also orders the records of different members by age.
void Replicas::revise(ReplicaRecord& record, uint64_t silent_ms) {
  record.returns = std::max(record.returns + 1, services_.core.last().index);
  record.silent_ms = silent_ms;
  needs_store_ = true;
}

void Replicas::update(ReplicaRecord& record, const ReplicaRecord& next) {
  needs_store_ = needs_store_ || record.id != next.id || record.boot_counter != next.boot_counter ||
                 is_expired(record) != is_expired(next) ||
                 record.silent_ms / kStoredSilenceStepMs != next.silent_ms / kStoredSilenceStepMs;
  record = next;
}

void Replicas::tick() {
  review_former_members();
  if (leads_majority()) {
    leading_ms_ += static_cast<uint64_t>(services_.options.tick_ms);
    for (ReplicaRecord& record : records_) count_silence(record);
  } else {
    leading_ms_ = 0;
    removals_.clear();
  }
  if (!std::exchange(needs_store_, false)) return;
  // After a failed write, the other members still have the records.
  services_.reader.post([this, records = records_] {
    (void)write_replica_records(services_.disk, services_.options.directory, records);
  });
}

void Replicas::review_former_members() {
  const Core& core = services_.core;
  std::vector<ReplicaRecord> former;
  for (ReplicaRecord& record : records_) {
    if (!core.was_removed(record.id)) continue;

    const bool has_rejoined = core.committed_configuration().find_instance(record.instance) != nullptr;
    if (has_rejoined && is_expired(record)) revise(record, 0);
    former.push_back(record);
  }
  if (former.size() <= kMaxFormerMembers) return;

  const auto age = [](const ReplicaRecord& each) { return std::pair(each.returns, each.id); };
  std::erase(records_, *std::ranges::min_element(former, {}, age));
  needs_store_ = true;
}

Status Replicas::check_rejoin(NodeId former_id, uint64_t instance) const {
  const Core& core = services_.core;
  const std::string name = "member " + std::to_string(former_id);
  if (!core.was_removed(former_id))
    return {Code::kBusy, "the removal of " + name + " is not committed here yet"};

  // Either the node has missed the reply, or the request comes from a copy of its directory.
  if (const Member* member = core.configuration().find_instance(instance)) {
    if (member->id != core.self() && !services_.handshake.is_heard(*member)) return Status::ok();
    return {Code::kRefused,
            formatted("cannot rejoin: {} already runs as {}; {}", name, text(*member), kJoinAnew)};
  }

  // A node that has missed the reply may have expired again, under an id that it never learned.
  const bool has_expired = std::ranges::any_of(records_, [&](const ReplicaRecord& each) {
    return each.instance == instance && each.id >= former_id && is_expired(each);
  });
  if (has_expired) return Status::ok();
  if (leading_ms_ < kFirstRemovalAfterMs) return {Code::kBusy, "the leader has just been elected"};
  return {Code::kRefused, refusal_to_removed(name).message()};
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
  const Core& core = services_.core;
  const Member* member = core.configuration().find(record.id);
  if (member == nullptr && removals_.erase(record.id) != 0) return revise(record, 0);
  if (member == nullptr || member->instance != record.instance) return;
  const bool counts = is_current(record) && may_expire(*member, record.settings);
  ReplicaRecord next = record;
  if (!counts || core.is_in_contact(record.id) || services_.handshake.is_heard(*member)) {
    if (removals_.erase(record.id) != 0) return revise(record, 0);
    if (std::exchange(next.silent_ms, 0) != 0) next.returns++;
    return update(record, next);
  }

  // A spare gets no heartbeats, and may not know this leader.
  const auto tick_ms = static_cast<uint64_t>(services_.options.tick_ms);
  if (member->role == MemberRole::kSpare && record.silent_ms % kSpareDialIntervalMs < tick_ms)
    services_.network.wake(record.id);

  next.silent_ms += tick_ms;
  update(record, next);
  if (is_expired(record)) expire(record);
}

void Replicas::expire(ReplicaRecord& record) {
  // The leader sends a boot report once per election timeout.
  const NodeOptions& options = services_.options;
  const uint64_t spread_ms =
      2 * static_cast<uint64_t>(options.election_ticks) * static_cast<uint64_t>(options.tick_ms);
  const auto [removal, is_new] = removals_.try_emplace(record.id, leading_ms_ + spread_ms);
  if (is_new) revise(record, record.silent_ms);
  if (leading_ms_ < std::max(removal->second, kFirstRemovalAfterMs)) return;

  // The core refuses while another change is under way, and the next tick retries.
  if (services_.core.remove_member(record.id, ids()).is_ok()) removals_.erase(removal);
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
