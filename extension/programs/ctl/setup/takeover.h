// Reads the options of a node that was set up by hand, for a setup that takes it over. Calls block.
#pragma once

#include "extension/programs/ctl/setup/record/service.h"

namespace dqlite::ctl {

struct OwnLauncher {
  bool has_key_in_variable = false;  // true if DQLITE_TLS has a key instead of a path
  // Those that dqlite-run gets in the service's own ExecStart=, or from its variables.
  Result<RunOptions> options = RunOptions();
  std::optional<RunOptions> stored{};  // those that the node remembers; unset without a node
};

// `given` are the operator's options, which may name another database.
Result<OwnLauncher> read_own_launcher(const Service& service, const RunOptions& given);

}  // namespace dqlite::ctl
