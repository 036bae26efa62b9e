#include "extension/launcher/files/owners.h"

#include <grp.h>
#include <pwd.h>

#include <charconv>
#include <cstdint>
#include <map>

namespace dqlite::launcher::files {
namespace {

// Each `look_up` has a type, and so a cache, of its own.
template <typename Key, typename LookUp>
const auto& cached(const Key& key, const LookUp& look_up) {
  static std::map<Key, decltype(look_up())> known;
  const auto found = known.find(key);
  return found != known.end() ? found->second : known.emplace(key, look_up()).first->second;
}

uint32_t numeric_id(const std::string& name) {
  uint32_t id = 0;
  const auto [end, error] = std::from_chars(name.data(), name.data() + name.size(), id);
  return error == std::errc() && *end == '\0' ? id : UINT32_MAX;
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

uid_t user_id(const std::string& name) {
  return cached(name, [&name] {
    const passwd* user = ::getpwnam(name.c_str());
    return user != nullptr ? user->pw_uid : numeric_id(name);
  });
}

gid_t group_id(const std::string& name) {
  return cached(name, [&name] {
    const group* found = ::getgrnam(name.c_str());
    return found != nullptr ? found->gr_gid : numeric_id(name);
  });
}

}  // namespace dqlite::launcher::files
