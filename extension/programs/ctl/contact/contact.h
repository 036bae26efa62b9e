// The first contact with a node. A node that runs is waited for, and one that does not is reported at once: on this machine
// its lock tells them apart, and on another the response of its port.
#pragma once

#include <functional>
#include <string>

#include "codec/base/clock.h"
#include "extension/node/report/cluster_report.h"
#include "extension/programs/ctl/contact/location.h"
#include "extension/programs/ctl/contact/sql_connection.h"

namespace dqlite::ctl {

// Fails if the directory has no node.
Status check_directory(const Location& location);
// Fails if no process runs the node of the directory.
Status check_running(SqlConnection& connection, const Location& location);
// Makes this process a guest of the node, or its host if the environment allows that. A stop signal ends the process,
// because the wait cannot be cancelled.
Status join_local_node(SqlConnection& connection, const Location& location);

// A request for the report that waits so many milliseconds for the node, and then fails with kTimeout.
using HealthQuery = std::function<Result<extension::ClusterReport>(int64_t timeout_ms)>;

// Calls `ask` once, with the time that is left.
Result<extension::ClusterReport> ask_local_node(SqlConnection& connection, Deadline deadline,
                                                const HealthQuery& ask);
// Calls `ask` until a member answers, with that member as the first of `location.addresses`.
// kRefused: the first member runs, but `ask` has failed. kTimeout: no member has answered.
Result<extension::ClusterReport> ask_first_member(SqlConnection& connection, Location& location,
                                                  Deadline deadline, const HealthQuery& ask);

}  // namespace dqlite::ctl
