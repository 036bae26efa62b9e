// Writes a backup in a guest, which may see other directories than its host, and have other rights [G40].
//
// The file and the failures are those of vfs/database/backup.h. The pages come from a snapshot such as a
// connection has, so the backup counts as a reader. Called on application threads.
#pragma once

#include <string>

#include "codec/base/worker.h"
#include "vfs/access/state_access.h"

namespace dqlite::extension {

// Returns the log index of the state that was written. Begins anew, a few times, if its snapshot is lost, as
// it may be when the host changes; then kBusy. `original` is the path of the database's file.
Result<uint64_t> write_guest_backup(vfs::StateAccess& state, const std::string& original,
                                    const std::string& path, const Cancel& is_cancelled);

}  // namespace dqlite::extension
