// Checks the parameters of a database that dqlite-run and `dqlite-ctl setup` take as options. Pure functions.
#pragma once

#include <string>

#include "codec/base/status.h"

namespace dqlite::launcher {

// Returns kInvalid, with the cause and the remedy, unless `typed` is valid for the option. `name` has underscores. Any value is
// valid for a name that is no parameter.
Status check_parameter_option(const std::string& name, const std::string& typed);

}  // namespace dqlite::launcher
