// The failure of SQL that was sent to the leader: the result code that SQLite returns here, and a sentence.
#pragma once

#include <string>

#include "vfs/os/sqlite_api.h"

namespace dqlite::extension {

struct RemoteFailure {
  int code = SQLITE_ERROR;
  std::string message;
};

// Returns `message`, the error text from the leader. If a reader on this node would not understand it, the
// text goes on with what it means on the leader and what to do.
std::string explained(const std::string& message);

}  // namespace dqlite::extension
