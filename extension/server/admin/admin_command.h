// An admin command (commands.h) is the part of an SQL function or table that needs the running node.
//
// It runs in the process that has the node: on the application's thread there, or for a guest on the thread of its link
// handler (sharing/remote_call.h). So it never calls SQLite, except as the open of a database does.
#pragma once

#include <functional>

#include "codec/base/clock.h"
#include "codec/base/threads/worker.h"
#include "extension/node/health/node_condition.h"
#include "extension/node/local_node.h"
#include "extension/server/admin/commands.h"

namespace dqlite::extension {

struct CommandCall {
  int timeout_ms = 0;  // the connection's
  // True when nobody wants the answer any more. The command may then return `interrupted()`.
  Cancel is_cancelled{};
  // Lets the application's busy handler wait for a moment, if set. Returns false if the handler gives up.
  std::function<bool()> busy_handler{};
  bool may_call_sqlite = true;  // see vfs::OpenRequest for these two
  codec::Fence fence{};

  // The cluster must answer by then.
  [[nodiscard]] Deadline deadline() const { return Clock::now() + std::chrono::milliseconds(timeout_ms); }
};

using AdminHandler = admin::Handler<LocalNode&, const CommandCall&>;

// Runs a command in this process. A failure for lack of a leader gets its cause, if the node knows one.
inline Result<SqlRows> run_locally(const admin::EncodedRequest& request, LocalNode& node,
                                   const CommandCall& call) {
  const AdminHandler* handler = AdminHandler::find(request.command.name);
  if (handler == nullptr)
    return Status(Code::kInvalid, std::string("no such function: ") + request.command.name);

  Result<SqlRows> rows = handler->run(request.arguments, node, call);
  if (!rows) return with_refusal(rows.status(), node.consensus());
  return rows;
}

}  // namespace dqlite::extension
