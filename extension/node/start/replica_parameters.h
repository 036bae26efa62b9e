// What role=standby and remove_after= in a URI mean for a node. Pure functions; any thread may call them.
#pragma once

#include <string>

#include "raft/core/types.h"
#include "vfs/options/open_request.h"

namespace dqlite::extension {

raft::ReplicaSettings replica_settings_of(const codec::ParameterValues& values);
// Returns why the parameters have no effect on a node that runs with `settings`, or an empty text.
std::string replica_mismatch(const vfs::OpenParameters& parameters, const raft::ReplicaSettings& settings);

}  // namespace dqlite::extension
