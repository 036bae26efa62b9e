// The wait of `dqlite-ctl wait --service`. Blocks.
#pragma once

#include <string>

#include "codec/base/clock.h"
#include "extension/programs/ctl/contact/target.h"

namespace dqlite::ctl {

// Waits until the service `name` serves, and returns a sentence that says so. Without a name, waits until the cluster has a service,
// and all of its services serve. The message of a timeout says what is wrong.
Result<std::string> wait_for_services(Target& target, const std::string& name, Deadline deadline);

}  // namespace dqlite::ctl
