// The URI parameters that a node remembers beside those in its identity, whose format takes no more fields.
//
// `dqlite-node/parameters` is a text file with a line `name=value` for each. Unknown names are kept, and an
// older version ignores the file:
//
//   tls=/etc/app/cluster.key
//
// The caller has the lock on the directory. Calls block on the disk.
#pragma once

#include <map>
#include <string>

#include "codec/base/status.h"

namespace dqlite::extension {

using RememberedParameters = std::map<std::string, std::string>;

// Returns no parameters if there is no file, and kCorrupt if it is malformed.
Result<RememberedParameters> read_remembered(const std::string& node_directory);
// Replaces the file durably. No value may have a line break.
Status write_remembered(const std::string& node_directory, const RememberedParameters& parameters);

}  // namespace dqlite::extension
