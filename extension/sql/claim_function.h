// The SQL function that exists only in the node process of `dqlite-run --single`. It is no public interface, because the command
// and the library are released together.
//
//   dqlite_run_claim(directory, database, ms, request)
//
// It passes an encoded codec::LockRequest to a node that this process has opened, and returns an encoded codec::LockAnswer.
#pragma once

struct sqlite3;

namespace dqlite::extension {

// That process sets this variable of the environment before it loads the library.
constexpr const char* kClaimVariable = "_DQLITE_CLAIMS";

// Does nothing in other processes.
int register_claim_function(sqlite3* handle);

}  // namespace dqlite::extension
