// The extended result codes of the VFS.
//
// The primary code (the lowest byte) tells an application that knows nothing of dqlite what to do, and the
// extended code says more. Tests compare the table in docs/reference.md with this file.
#pragma once

#include <sqlite3.h>

namespace dqlite::codec {

// The node does not lead: write on the leader.
constexpr int kNotLeader = SQLITE_READONLY | (40 << 8);
// There is no leader, and nothing was proposed: try again.
constexpr int kNoQuorum = SQLITE_BUSY | (40 << 8);
// The transaction was proposed, and its outcome is unknown.
constexpr int kLeadershipLost = SQLITE_IOERR | (41 << 8);
// The transaction is certainly not committed.
constexpr int kNotCommitted = SQLITE_IOERR | (42 << 8);
// The node has met a fault and acknowledges nothing more; dqlite_last_error() says which.
constexpr int kNodeFailed = SQLITE_IOERR | (43 << 8);
// The copy was replaced under a long read: read again.
constexpr int kSnapshotLost = SQLITE_IOERR | (44 << 8);
// No majority confirms that this node's data is current. Only read=local needs none.
constexpr int kReadUnconfirmed = SQLITE_IOERR | (45 << 8);
// The database was dropped: close the connection.
constexpr int kDropped = SQLITE_CANTOPEN | (40 << 8);

}  // namespace dqlite::codec
