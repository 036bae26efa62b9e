// Failures of requests, with the codes that clients of Canonical's dqlite know.
#pragma once

#include <optional>

#include "codec/client_response.h"
#include "extension/gateway/driver_codes.h"
#include "vfs/os/sqlite_api.h"

namespace dqlite::extension {

constexpr uint64_t kUnknownRequest = 1005;

// The refusal of several statements where one is expected, in the words of Canonical's dqlite. None was run.
inline constexpr const char* kStatementTail = "nonempty statement tail";

// Unset if the request succeeded.
using Failure = std::optional<codec::ClientFailure>;

// Returns the newest error of the connection.
codec::ClientFailure failure_of(sqlite3* handle);
// Returns the failure of a function that works without a connection.
codec::ClientFailure failure_of(const Status& status);
codec::ClientFailure not_leader();

// Returns the SQLite result code for a function or table that failed.
int result_code(const Status& status);

}  // namespace dqlite::extension
