// Probes the addresses of --join. Calls block on the resolver.
#pragma once

#include <string>
#include <vector>

#include "extension/programs/common/forward_route.h"

namespace dqlite::ctl {

// Returns the first of the addresses that is this machine's, or an empty text.
std::string own_machine(const std::vector<base::Address>& machines);
// Returns the first of the addresses that accepts a connection within two seconds, or an empty text.
std::string first_running_machine(const std::vector<base::Address>& machines);
bool is_running_machine(const base::Address& machine);
// True if the cluster reports a database. `key` is the content of a key file, or else `key_path` is the value of --tls.
bool cluster_has_database(const std::vector<base::Address>& machines, const std::string& key,
                          const std::string& key_path);

}  // namespace dqlite::ctl
