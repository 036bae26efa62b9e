// Translates between the IDs and the names of users and groups, and remembers the answers. One thread.
#pragma once

#include <sys/types.h>

#include <optional>
#include <string>
#include <vector>

#include "codec/base/status.h"

namespace dqlite::launcher {

struct Credentials {
  uid_t user = 0;
  gid_t group = 0;
  std::vector<gid_t> groups{};

  // NOLINTNEXTLINE(modernize-use-nullptr): the generated code compares with a literal 0.
  auto operator<=>(const Credentials&) const = default;
};

// These two return the number if it has no name.
const std::string& user_name(uid_t id);
const std::string& group_name(gid_t id);
// Takes such a result, and returns -1 for a name that is unknown on this machine.
gid_t group_id(const std::string& name);
// Takes names or numbers, as in a systemd unit. Returns nothing for an unknown user. `group` may be empty.
std::optional<Credentials> credentials_of(const std::string& user, const std::string& group);
// These two convert to and from a text such as "33:33:4:33", which has the user, the group and the further groups.
std::string credentials_text(const Credentials& credentials);
std::optional<Credentials> credentials_in(const std::string& text);
// Gives up root for good. Does nothing if this process has that user already.
Status become_user(const Credentials& credentials);

bool is_own_group(gid_t id);
// False if a system call filter, such as systemd's SystemCallFilter=~@privileged, would kill this process for it.
bool may_call_chown();

}  // namespace dqlite::launcher
