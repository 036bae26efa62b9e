#include "extension/admin/routine.h"

#include "extension/node/node_condition.h"
#include "extension/node/running_node.h"

namespace dqlite::extension {

Result<SqlRows> run_here(const Routine& routine, RunningNode& node, const RoutineCall& call) {
  Result<SqlRows> rows = routine.run(node, call);
  if (!rows) return with_refusal(rows.status(), node.node());
  return rows;
}

}  // namespace dqlite::extension
