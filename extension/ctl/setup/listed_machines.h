// Probes the addresses of --join. Calls block on the resolver.
#pragma once

#include <string>
#include <vector>

#include "extension/launcher/single/forward_route.h"

namespace dqlite::ctl {

// True if one of the addresses is this machine's.
bool includes_this_machine(const std::vector<launcher::HostAndPort>& machines);
// Returns the first of the addresses that accepts a connection within two seconds, or an empty text.
std::string first_running_machine(const std::vector<launcher::HostAndPort>& machines);

}  // namespace dqlite::ctl
