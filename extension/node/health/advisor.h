// Decides what an operator is told about a node, and which commands are advised.
//
// The status page, `warning` of dqlite_status, the event log and `dqlite-ctl status` all show the result of `advise`.
// The parts of a node report causes, and only this file names commands of dqlite-ctl for them. Each command has a row in
// tests/process/operating/advice_test.py, which runs it as it is printed. Pure functions.
//
// Members that see the same condition give the same text, so that `dqlite-ctl status` can print it once.
#pragma once

#include <string>
#include <vector>

#include "extension/node/advice/advice.h"
#include "extension/node/health/health.h"

namespace dqlite::extension {

// Returns the findings of `assess_health` together with the remedies. Advice with a command comes last.
std::vector<Advice> advise(const HealthFacts& facts, const std::vector<Advice>& findings);
// Returns the advice about a member that could not be asked for its own. There is one only for a spare: `advise` reports the
// other members when they are silent, and a spare is always silent.
std::vector<Advice> advise_on_unreachable(const HealthFacts& facts, const std::string& address);
// Returns what to do about a replica that was removed from its cluster; empty for any other node.
std::string removed_replica_warning(const raft::NodeStatus& status);

}  // namespace dqlite::extension
