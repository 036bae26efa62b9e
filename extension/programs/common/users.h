// Translates between the IDs and the names of users and groups, because machines often number them differently. One thread.
#pragma once

#include <sys/types.h>

#include <string>

namespace dqlite::launcher {

// These two return the number if it has no name.
const std::string& user_name(uid_t id);
const std::string& group_name(gid_t id);
// These two take such a result, and return -1 for a name that is unknown on this machine.
uid_t user_id(const std::string& name);
gid_t group_id(const std::string& name);

bool is_own_group(gid_t id);
// False if a system call filter, such as systemd's SystemCallFilter=~@privileged, would kill this process for it.
bool may_call_chown();

}  // namespace dqlite::launcher
