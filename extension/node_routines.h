// The routines behind the SQL functions that act on a node or its cluster. Each checks its arguments, and
// returns the function's value as its only one, or no row for NULL.
#pragma once

#include "extension/routine.h"

namespace dqlite::extension {

extern const Routine kJoinRoutine;
extern const Routine kFoundRoutine;
extern const Routine kLeaderRoutine;
extern const Routine kCheckpointRoutine;
extern const Routine kRecoverRoutine;
extern const Routine kTransferRoutine;
extern const Routine kRemoveRoutine;
extern const Routine kRoleRoutine;

}  // namespace dqlite::extension
