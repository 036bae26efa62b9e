// dqlite_start(): runs the node of a directory in this process, without opening a database.
//
// The parameters come from the environment, or are those that the node remembers. Called on application threads.
#pragma once

#include "codec/base/status.h"
#include "extension/admin/admin_command.h"

namespace dqlite::extension {

// `arguments`: the directory, and optionally 'found'. If another process runs the node, this one becomes its guest
// and is the first to take over.
Status start_node(const SqlRow& arguments);

}  // namespace dqlite::extension
