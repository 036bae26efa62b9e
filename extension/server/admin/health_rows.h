// Makes this node's ClusterReport, and exchanges reports in the client request HEALTH. Any thread that may block.
#pragma once

#include "codec/base/threads/worker.h"
#include "extension/client/remote_node.h"
#include "extension/node/report/report_rows.h"
#include "extension/server/admin/admin_command.h"

namespace dqlite::extension {

// The report has only the part that `scope` names. A request for the locks waits briefly for the leader.
Result<ClusterReport> collect_report(LocalNode& node, HealthScope scope, const Cancel& is_cancelled);

// Returns the whole message that answers the request HEALTH.
Result<Bytes> answer_health_request(LocalNode& node, HealthScope scope, const Cancel& is_cancelled);
// Sends that request, and returns the encoded report.
Result<SqlRows> request_health(RemoteNode& node, HealthScope scope);

}  // namespace dqlite::extension
