// Learns the facts that the plan of a setup asks for. Main thread; calls block, and may ask the operator.
#pragma once

#include "extension/programs/ctl/setup/setup_plan.h"

namespace dqlite::ctl {

// Returns a plan without a question, or the first refusal. Nothing is changed, except that missing `directories` are created.
Result<SetupPlan> make_plan(const SetupRequest& request, SetupFacts& facts, CreatedDirectories& directories);

}  // namespace dqlite::ctl
