// Tells the cluster that the launcher of a service could not begin, for example because its program is missing. Such a launcher never
// claims the lock, so the service would stay unknown or "stopped" while its unit is restarted in vain. Call it without other threads.
#pragma once

#include <string>

#include "extension/programs/run/single/single_options.h"

namespace dqlite::launcher {

// Does nothing for a job, or unless another process runs the node of `directory`. Blocks for a few seconds at most, and ignores failures.
void report_refused_start(const SingleOptions& options, const std::string& directory,
                          const std::string& extension);

}  // namespace dqlite::launcher
