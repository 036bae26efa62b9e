// Replaces a small file of a launcher in the node's directory, so that a reader or a crash finds either version whole.
// One thread; calls block on the disk.
#pragma once

#include <string>

#include "extension/programs/files/tree/directory.h"

namespace dqlite::launcher::files {

// The file is the one at `codec::files_state_path`. It is durable on return, as are earlier deletions in its directory.
Status replace_state_file(const std::string& node_directory, const std::string& lock, const char* ending,
                          const Bytes& content);

}  // namespace dqlite::launcher::files
