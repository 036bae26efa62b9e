// Sends one database to a client as a plain SQLite file.
//
// The file is first written into the node's own directory, as dqlite_backup() does it
// (vfs/database/backup.h), and is unlinked before it is sent. So it is whole and checked before its first
// byte leaves, needs no memory whatever its size, and a slow client delays neither commits nor checkpoints.
// Runs on the client's thread. Any member answers, once it has all that the cluster has committed.
#pragma once

#include <chrono>
#include <string>

#include "codec/base/status.h"
#include "codec/client_request.h"
#include "extension/server/gateway/client_socket.h"
#include "extension/server/gateway/failure.h"
#include "vfs/access/host_access.h"

namespace dqlite::extension {

// Deletes files that a killed process left behind.
void remove_old_dumps(const std::string& node_directory);

Failure send_dump(vfs::HostAccess& node, int timeout_ms, ClientSocket& socket,
                  const codec::ClientRequest& request);

// Waits until `node` has applied all that the cluster has committed. The failure says how to accept a stale backup. Any thread.
Status await_newest_data(vfs::NodeAccess& node, Clock::duration timeout, const Cancel& is_cancelled);

// The refusal to back up a database that was never written. An empty backup would hide a misspelt name.

// Returns kNotFound, with the names of the databases in the node's `directory`. Blocks on the disk; a guest may
// call it, too.
Status refuse_unwritten(const std::string& directory, const std::string& name);

}  // namespace dqlite::extension
