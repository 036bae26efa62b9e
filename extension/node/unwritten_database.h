// The refusal to back up a database that was never written. An empty backup would hide a misspelt name.
#pragma once

#include <string>

#include "codec/base/status.h"

namespace dqlite::extension {

// Returns kNotFound, with the names of the databases in the node's `directory`. Blocks on the disk; a guest may
// call it, too.
Status refuse_unwritten(const std::string& directory, const std::string& name);

}  // namespace dqlite::extension
