// Decides whether the cluster would survive the loss of its active machine now: the database, and each program of `dqlite-run --single`
// with its files. That machine is the holder of a lock or, without locks, the leader. Pure functions.
//
// Members differ only if they see different voters as silent. `dqlite-ctl status` then prefers the leader's answer.
#pragma once

#include <string>

#include "extension/node/health/health.h"

namespace dqlite::extension {

// Returns why it would not, or an empty text.
std::string failover_obstacle(const HealthFacts& facts);
// Returns "yes", or "no: " and the obstacle.
std::string failover_text(const std::string& obstacle);
// Returns why another machine would lack some of this machine's files of the lock or, on a waiting machine, why its files would stop the
// program there. Otherwise returns an empty text.
std::string files_problem_of(const HealthFacts& facts, const std::string& lock);

}  // namespace dqlite::extension
