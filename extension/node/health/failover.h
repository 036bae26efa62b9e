// Decides whether each program of `dqlite-run --single` works, and whether the cluster would survive the loss of its active machine now:
// the database, and each program with its files. That machine is the holder of a lock or, without locks, the leader. Pure functions.
//
// The evidence about programs comes from the leader's view (raft/locks/service_memory.h). So members differ only if they see different voters
// as silent, and the verdict on a merged report (extension/node/report/verdict.h) then prefers the leader's answer.
#pragma once

#include <string>
#include <vector>

#include "extension/node/health/health.h"

namespace dqlite::extension {

ServiceState service_state(const raft::LockStatus& lock);
LockReport lock_report(const raft::LockStatus& lock);
// Returns the verdict on each lock.
std::vector<ServiceVerdict> judge_services(const raft::NodeStatus& status);
// Returns the first obstacle of those verdicts or, without locks, that of the database.
Failover failover_of(const raft::NodeStatus& status, const std::vector<ServiceVerdict>& verdicts);
// True if a service is stopped, and the cluster would survive if that service were retired.
bool is_stop_only_obstacle(const raft::NodeStatus& status, const std::vector<ServiceVerdict>& verdicts);
// Returns why another machine would lack some of this machine's files of the lock or, on a waiting machine, why its files would stop the
// program there. Otherwise returns an empty text.
std::string files_problem_of(const HealthFacts& facts, const std::string& lock);
// Returns the members on which this node could not rely for a majority.
std::vector<uint64_t> unreached_members(const raft::NodeStatus& status);

}  // namespace dqlite::extension
