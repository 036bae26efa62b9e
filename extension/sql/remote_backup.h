// Copies a database of a node in another process into a plain SQLite file. Only the node's address is needed.
//
// The node writes and checks the copy before it sends the first byte (extension/gateway/database_dump.h).
// What arrives is written to the disk at once, so memory is bounded. Called on application threads, inside a
// call of SQLite.
#pragma once

#include <functional>
#include <string>

#include "codec/base/status.h"
#include "raft/tls/keyring.h"

namespace dqlite::extension {

// Returns true for 'host:port/name' and 'host/name'.
bool is_remote_database(const std::string& text);

// Writes the database `location` to the new file `path`, and returns its size in bytes. `pause` is called now
// and then, and its failure ends the backup. After any failure no file is left.
Result<uint64_t> fetch_backup(const std::string& location, const raft::tls::Security& security,
                              const std::string& path, const std::function<Status()>& pause);

}  // namespace dqlite::extension
