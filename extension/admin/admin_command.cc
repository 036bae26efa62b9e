#include "extension/admin/admin_command.h"

#include "extension/node/node_condition.h"

namespace dqlite::extension {

Result<SqlRows> run_locally(const AdminCommand& command, LocalNode& node, const CommandCall& call) {
  Result<SqlRows> rows = command.run(node, call);
  if (!rows) return with_refusal(rows.status(), node.consensus());
  return rows;
}

}  // namespace dqlite::extension
