// Finds the user at the other end of a TCP connection within this machine, for a node that has no key to ask for.
//
// It asks by netlink, which takes microseconds. Hardened services may not use netlink, so the tables in /proc are searched next.
// That takes a few milliseconds for every thousand sockets of the machine. Any thread.
#pragma once

#include <sys/types.h>

#include <optional>
#include <string>

#include "codec/base/status.h"

namespace dqlite::raft::net {

// Returns nothing if the other end is in another network namespace or is no longer established, or if the kernel does not tell.
std::optional<uid_t> user_of_peer(int descriptor);

// Returns ok if the other end belongs to root, to this process's user, or to the owner of `directory`. Otherwise it returns
// kRefused with the remedy.
Status check_local_peer(int descriptor, const std::string& directory);

// The same for the side that has connected to `address`, because any user can listen at a free port. `directory` may be empty. A node on
// another machine passes. Returns kNoQuorum if the other end has no user, as before it is accepted and after it is closed.
Status check_reached_user(int descriptor, const std::string& directory, const std::string& address);

}  // namespace dqlite::raft::net
