// Checks that the application's SQLite commits as this VFS assumes (README.md, the first four assumptions). With another
// order of calls, COMMIT could succeed although the cluster was never asked or has refused.
//
// The probe runs a few transactions on a private connection in memory, on the calling thread. Any thread may call it.
#pragma once

#include "codec/base/status.h"

namespace dqlite::vfs {

// The newest SQLite that tests/integration/versions runs. Every later one is probed.
constexpr int kNewestTestedSqlite = 3055000;

// Returns kRefused if SQLite violates an assumption, kFull if it is out of memory, and kIo if the probe cannot run.
Status probe_commits();

// Returns an error if this process must not write. It probes an untested SQLite at the first call.
Status check_sqlite_commits();

}  // namespace dqlite::vfs
