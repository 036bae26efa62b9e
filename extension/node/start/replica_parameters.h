// What role=standby and remove_after= in a URI mean for a node. Pure functions; any thread may call them.
#pragma once

#include <string>

#include "extension/node/start/remembered_parameters.h"
#include "raft/core/types.h"

namespace dqlite::extension {

// Returns the settings of a node that starts, and brings `remembered` up to date.
raft::ReplicaSettings choose_replica_settings(const vfs::OpenParameters& parameters,
                                              RememberedParameters& remembered);
// Returns why the parameters have no effect on a node that runs with `settings`, or an empty text.
std::string replica_mismatch(const vfs::OpenParameters& parameters, const raft::ReplicaSettings& settings);

}  // namespace dqlite::extension
