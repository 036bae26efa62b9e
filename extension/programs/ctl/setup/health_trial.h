// Tries the --health-check of a setup on the service as it runs now, before anything is changed. Blocks for a few seconds.
#pragma once

#include <string>
#include <vector>

#include "extension/programs/ctl/setup/record/setup_options.h"

namespace dqlite::ctl {

struct HealthTrial {
  std::string problem{};     // with its remedy; empty if the check has passed
  bool is_hopeless = false;  // true if the check would also fail for a healthy program
};

// `ports` are those on which the service's program listens now. They are empty if it is not running.
HealthTrial try_health_check(const RunOptions& options, const std::vector<std::string>& ports);

}  // namespace dqlite::ctl
