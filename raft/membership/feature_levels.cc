#include "raft/membership/feature_levels.h"

#include <algorithm>
#include <utility>

namespace dqlite::raft {

namespace {

std::string level_failure(uint32_t level) {
  return "cannot raise the cluster's feature level to " + std::to_string(level) + ": ";
}

Status refusal_for_older(const std::vector<Member>& older, uint32_t level) {
  const std::string cause =
      older.size() == 1
          ? text(older.front()) + " runs an older version; upgrade that member"
          : "members " + text(Configuration{older}) + " run older versions; upgrade those members";
  return {Code::kRefused, level_failure(level) + cause + " first"};
}

}  // namespace

FeatureLevels::FeatureLevels(const Services& services, std::vector<AnnouncedLevel> stored)
    : services_(services), announced_(std::move(stored)) {}

void FeatureLevels::hello_received(const net::Hello& hello) {
  heard_.insert(hello.node_id);
  const AnnouncedLevel heard{hello.node_id, hello.instance, hello.boot_counter, hello.feature_level};
  if (std::find(announced_.begin(), announced_.end(), heard) != announced_.end()) return;
  std::erase_if(announced_, [&](const AnnouncedLevel& each) {
    return each.id == heard.id || services_.core.was_removed(each.id);
  });
  announced_.push_back(heard);
  // A failed write loses nothing but the memory of this announcement.
  services_.reader.post([this, levels = announced_] {
    (void)write_announced_levels(services_.disk, services_.directory, levels);
  });
}

uint32_t FeatureLevels::level_of(const Member& member) const {
  if (member.id == services_.core.self()) return kSupportedFeatureLevel;
  for (const AnnouncedLevel& each : announced_) {
    // The instance of a leader that this node's configuration lacks is 0.
    const bool is_member = each.id == member.id && (member.instance == 0 || each.instance == member.instance);
    if (is_member && each.boot_counter >= services_.handshake.boot_counter_of(each.instance))
      return each.level;
  }
  return 0;
}

Status FeatureLevels::check(const Member& member, uint32_t level) {
  const uint32_t supported = level_of(member);
  if (supported >= level) return Status::ok();

  const bool is_running = heard_.contains(member.id) && services_.network.answers(member.id);
  const bool may_wait = level >= kFeatureLevelLocks && !is_running && member.id != services_.core.self();
  if (supported != 0 && !may_wait) return refusal_for_older({member}, level);

  services_.network.wake(member.id);
  const char* advice = supported == 0 ? "its version is unknown; start that member"
                                      : "last ran an older version; start that member with this version";
  return {Code::kBusy, formatted("{}{} is not responding, and {}, or remove it with dqlite_remove({})",
                                 level_failure(level), text(member), advice, member.id)};
}

Status FeatureLevels::check_all(uint32_t level) {
  std::vector<Member> older;
  Status unknown;
  for (const Member& member : services_.core.configuration().members) {
    const Status checked = check(member, level);
    if (checked.code() == Code::kRefused) older.push_back(member);
    if (checked.code() == Code::kBusy) unknown = checked;
  }
  return older.empty() ? unknown : refusal_for_older(older, level);
}

}  // namespace dqlite::raft
