// Says what the outcome of a trial (trial.h) means. Pure.
#pragma once

#include <string>
#include <vector>

#include "extension/programs/common/health_check.h"
#include "extension/programs/ctl/setup/record/service.h"

namespace dqlite::ctl {

// Returns the cause as further lines of an error message. `output` and `journal` are such lines too.
std::string explain_trial_failure(const Service& unit, const std::string& output, const std::string& journal);
// Returns the warnings in the output of `dqlite-run --check`.
std::vector<std::string> warnings_in(const std::string& output);
// Returns the databases in that output whose changes the library would refuse.
std::vector<std::string> refused_databases_in(const std::string& output);

struct HealthVerdict {
  std::string problem{};     // with its remedy; empty if the check has passed
  bool is_hopeless = false;  // true if the check would also fail for a healthy program
};

// `value` is that of --health-check. `ports` are those on which the service's program listens, and are empty if it is not running.
HealthVerdict judge_health_check(const std::string& value, const launcher::HealthResult& result,
                                 const std::vector<std::string>& ports);

}  // namespace dqlite::ctl
