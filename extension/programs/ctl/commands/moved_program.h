// What `switchover` learns about the program that it moves.
#pragma once

#include <string>

#include "codec/base/clock.h"
#include "extension/programs/ctl/subcommand.h"

namespace dqlite::ctl {

// Returns its lock, or one without a holder if that is unknown. Without --single, a switchover is refused unless only one lock is held.
LockReport held_lock(const Invocation& invocation);
// Called when the program has started on `address`. With a health check, waits until the program passes it. Otherwise waits only briefly
// for a port of --forward, and warns.
Status await_service(const Invocation& invocation, const std::string& address, Deadline deadline);

}  // namespace dqlite::ctl
