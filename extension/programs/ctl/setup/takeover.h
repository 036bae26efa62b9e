// The options of a node that was set up by hand, for a setup that takes it over. Calls block.
#pragma once

#include "extension/programs/ctl/setup/record/service.h"

namespace dqlite::ctl {

// Returns the options that dqlite-run gets in the service's own ExecStart=, from its variables, or from what the node has stored.
// `given` are those of the operator, which take precedence.
Result<RunOptions> options_of_own_launcher(const Service& service, const RunOptions& given);

}  // namespace dqlite::ctl
