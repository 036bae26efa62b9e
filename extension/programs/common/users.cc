#include "extension/programs/common/users.h"

#include <grp.h>
#include <pwd.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdint>
#include <cstring>
#include <map>
#include <vector>

#include "codec/base/text/conversions.h"
#include "codec/base/text/lists.h"
#include "extension/programs/common/child_process.h"

namespace dqlite::launcher {
namespace {

// Each `look_up` has a type, and so a cache, of its own.
template <typename Key, typename LookUp>
const auto& cached(const Key& key, const LookUp& look_up) {
  static std::map<Key, decltype(look_up())> known;
  const auto found = known.find(key);
  return found != known.end() ? found->second : known.emplace(key, look_up()).first->second;
}

constexpr uint32_t kUnknownId = UINT32_MAX;

uint32_t numeric_id(const std::string& name) {
  return static_cast<uint32_t>(std::min<uint64_t>(base::whole_number(name).value_or(kUnknownId), kUnknownId));
}

// Only a trial tells what a filter allows.
bool survives_chown() {
  const std::optional<int> outcome = run_in_child([] {
    ::prctl(PR_SET_DUMPABLE, 0);
    return ::fchownat(-1, "", 0, 0, 0);
  });
  return outcome && WIFEXITED(*outcome);
}

}  // namespace

const std::string& user_name(uid_t id) {
  return cached(id, [id] {
    const passwd* user = ::getpwuid(id);
    return user != nullptr ? user->pw_name : std::to_string(id);
  });
}

const std::string& group_name(gid_t id) {
  return cached(id, [id] {
    const group* found = ::getgrgid(id);
    return found != nullptr ? found->gr_name : std::to_string(id);
  });
}

gid_t group_id(const std::string& name) {
  return cached(name, [&name] {
    const group* found = ::getgrnam(name.c_str());
    return found != nullptr ? found->gr_gid : numeric_id(name);
  });
}

std::optional<Credentials> credentials_of(const std::string& user, const std::string& group) {
  constexpr int kMaxGroups = 1024;
  const uint32_t number = numeric_id(user);
  const passwd* found = number != kUnknownId ? ::getpwuid(number) : ::getpwnam(user.c_str());
  if (found == nullptr && number == kUnknownId) return std::nullopt;

  Credentials credentials{number, number};
  if (found != nullptr) {
    credentials = {found->pw_uid, found->pw_gid, std::vector<gid_t>(kMaxGroups)};
    int count = kMaxGroups;
    const bool is_listed =
        ::getgrouplist(found->pw_name, found->pw_gid, credentials.groups.data(), &count) >= 0;
    credentials.groups.resize(is_listed ? static_cast<size_t>(count) : 0);
  }

  if (const gid_t chosen = group_id(group); chosen != kUnknownId) credentials.group = chosen;
  return credentials;
}

std::string credentials_text(const Credentials& credentials) {
  std::string text = std::to_string(credentials.user) + ":" + std::to_string(credentials.group);
  for (const gid_t group : credentials.groups) base::append_item(text, std::to_string(group), ":");
  return text;
}

std::optional<Credentials> credentials_in(const std::string& text) {
  std::vector<gid_t> ids;
  for (const std::string& part : base::parts_of(text, ":")) ids.push_back(numeric_id(part));
  if (ids.size() < 2 || std::ranges::contains(ids, kUnknownId)) return std::nullopt;
  return Credentials{ids[0], ids[1], {ids.begin() + 2, ids.end()}};
}

Status become_user(const Credentials& credentials) {
  if (::geteuid() == credentials.user) return Status::ok();
  if (::setgroups(credentials.groups.size(), credentials.groups.data()) == 0 &&
      ::setgid(credentials.group) == 0 && ::setuid(credentials.user) == 0)
    return Status::ok();

  const std::string cause = std::strerror(errno);
  const std::string& name = user_name(credentials.user);
  return {
      Code::kRefused,
      formatted("cannot become the service's user {}: {}; use sudo or, in a container, docker exec --user {}",
                name, cause, name)};
}

bool is_own_group(gid_t id) {
  std::vector<gid_t> groups(static_cast<size_t>(std::max(::getgroups(0, nullptr), 0)));
  const bool are_known = ::getgroups(static_cast<int>(groups.size()), groups.data()) >= 0;
  return id == ::getegid() || (are_known && std::ranges::contains(groups, id));
}

bool may_call_chown() {
  static const bool is_allowed = ::prctl(PR_GET_SECCOMP) <= 0 || survives_chown();
  return is_allowed;
}

}  // namespace dqlite::launcher
