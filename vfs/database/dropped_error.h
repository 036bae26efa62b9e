// The error of a connection whose database was dropped. It is passed between processes like any other.
#pragma once

#include <string>

#include "codec/base/status.h"

namespace dqlite::vfs {

// `is_drop` recognizes the errors of other versions by this text, so it must not change.
constexpr const char* kWasDropped = " was dropped; ";

inline Status dropped_error(const std::string& name) {
  return {Code::kNotFound,
          name + kWasDropped + "close this connection. A new connection to that name opens a new database"};
}

// True if `status` is such an error. A missing file has the same code.
inline bool is_drop(const Status& status) {
  return status.code() == Code::kNotFound && status.message().find(kWasDropped) != std::string::npos;
}

}  // namespace dqlite::vfs
