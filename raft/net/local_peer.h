// Finds the user at the other end of a TCP connection within this machine, for a node that has no key to ask for.
//
// It reads the kernel's tables in /proc, because hardened services may not use netlink. Any thread; a call takes a few
// milliseconds.
#pragma once

#include <sys/types.h>

#include <optional>
#include <string>

#include "codec/base/status.h"

namespace dqlite::raft::net {

// Returns nothing if the other end is in another network namespace or is no longer established, or if /proc does not tell.
std::optional<uid_t> user_of_peer(int descriptor);

// Returns ok if the other end belongs to root, to this process's user, or to the owner of `directory`. Otherwise it returns
// kRefused with the remedy.
Status check_local_peer(int descriptor, const std::string& directory);

}  // namespace dqlite::raft::net
