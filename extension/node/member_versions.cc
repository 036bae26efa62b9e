#include "extension/node/member_versions.h"

#include <cstring>
#include <sstream>
#include <utility>

#include "codec/base/text/lists.h"

namespace dqlite::extension {
namespace {

constexpr const char* kUpgradedMembersParameter = "members_since_0_25";

bool is_upgraded_version(const std::string& version) {
  return ::strverscmp(version.c_str(), "0.25") >= 0;
}

}  // namespace

void MemberVersions::load(const RememberedParameters& remembered) {
  const MutexLock saving(save_mutex_);
  const MutexLock lock(mutex_);
  saved_ = remembered.value(kUpgradedMembersParameter);

  std::istringstream words(saved_);
  for (uint64_t instance = 0; words >> instance;) upgraded_.insert(instance);
}

std::optional<bool> MemberVersions::observe(const raft::NodeStatus& status, Deadline now) {
  if (status.members.empty()) return std::nullopt;

  std::set<uint64_t> upgraded;
  std::map<uint64_t, Deadline> unknown_since;
  bool has_older = false;
  for (const raft::MemberStatus& each : status.members) {
    if (each.is_self) continue;

    const uint64_t instance = each.member.instance;
    const bool is_known = !each.version.empty();
    if (is_known ? is_upgraded_version(each.version) : upgraded_.contains(instance)) {
      upgraded.insert(instance);
    } else if (is_known) {
      has_older = true;
    } else {
      const Deadline since = unknown_since_.try_emplace(instance, now).first->second;
      unknown_since[instance] = since;
      has_older |= now >= since + kHelloTimeout;
    }
  }

  upgraded_ = std::move(upgraded);
  unknown_since_ = std::move(unknown_since);
  if (!has_older && !unknown_since_.empty()) return std::nullopt;
  return has_older;
}

Result<bool> MemberVersions::has_older_members(const raft::NodeStatus& status, Deadline now) {
  const MutexLock lock(mutex_);
  if (const std::optional<bool> observed = observe(status, now)) answer_ = observed;
  if (!answer_) return Status(Code::kBusy, "this node does not know the versions of all members yet");
  return *answer_;
}

void MemberVersions::save(const raft::NodeStatus& status, ParameterWriter& writer) {
  const MutexLock saving(save_mutex_);
  std::string current;
  {
    const MutexLock lock(mutex_);
    observe(status, Clock::now());
    for (const uint64_t instance : upgraded_) base::append_item(current, std::to_string(instance), " ");
  }

  if (current != saved_ && writer.store(kUpgradedMembersParameter, current).is_ok()) saved_ = current;
}

}  // namespace dqlite::extension
