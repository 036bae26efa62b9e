// dqlite_lock() and dqlite_unlock(). Called on the connection's thread.
#pragma once

#include "extension/sql/connection_node.h"

namespace dqlite::extension {

// What dqlite_lock() tells the application. SQLITE_BUSY has no Code of its own.
struct LockResult {
  int code = SQLITE_OK;
  std::string message{};
};

// `arguments` are the name, and optionally the wait.
LockResult take_named_lock(const ConnectionNode& node, const SqlRow& arguments, const Cancel& is_interrupted);
// Returns true if the connection still held a lock.
Result<bool> release_named_lock(const ConnectionNode& node);

}  // namespace dqlite::extension
