// Collects the facts about a running node for extension/node/health.h. Any thread; never waits for a disk or for
// another member.
#pragma once

#include <string>

#include "extension/node/health.h"

namespace dqlite::extension {

class RunningNode;

HealthFacts health_facts(RunningNode& node);
// Returns who has held a write lock for more than a second, or an empty text.
std::string long_writers(RunningNode& node);

}  // namespace dqlite::extension
