// The error of a connection whose database was dropped. It is passed between processes like any other.
#pragma once

#include <string>

#include "codec/base/status.h"

namespace dqlite::vfs {

inline Status dropped_error(const std::string& name) {
  return {Code::kNotFound,
          name + kWasDropped + "close this connection. A new connection to that name opens a new database",
          Reason::kDropped};
}

}  // namespace dqlite::vfs
