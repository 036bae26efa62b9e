// Failures of requests, with the codes that clients of Canonical's dqlite know.
#pragma once

#include <optional>

#include "codec/client_response.h"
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

// Failure codes, as the Go driver for Canonical's dqlite understands them.
//
// With some of them the driver gives up its connection, and Go's database/sql runs the whole request again on
// another one, up to three times and without telling the program. So a request that may have taken effect
// must never fail with such a code. Pure functions; any thread.

constexpr uint64_t kNotLeaderFailure = SQLITE_IOERR | (40 << 8);
constexpr uint64_t kOutcomeUnknown = SQLITE_IOERR | (41 << 8);  // drivers get SQLITE_IOERR: see `for_driver`
constexpr uint64_t kNotFoundFailure = SQLITE_NOTFOUND;

// Returns true if database/sql runs a request again that failed with this code.
bool is_retried(uint64_t code);
// Returns the failure of a request of which one statement has taken effect before another one failed.
codec::ClientFailure after_effect(const codec::ClientFailure& failure);
// Replaces a code with which the driver would retry the request, unless the request certainly had no effect.
// Not called for dqlite_exec() of another node, which never retries a request whose outcome is unknown.
codec::ClientFailure for_driver(codec::ClientFailure failure);

}  // namespace dqlite::extension
