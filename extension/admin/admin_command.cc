#include "extension/admin/admin_command.h"

#include "extension/node/node_condition.h"
#include "extension/node/running_node.h"

namespace dqlite::extension {

Result<SqlRows> run_here(const AdminCommand& routine, RunningNode& node, const CommandCall& call) {
  Result<SqlRows> rows = routine.run(node, call);
  if (!rows) return with_refusal(rows.status(), node.node());
  return rows;
}

}  // namespace dqlite::extension
