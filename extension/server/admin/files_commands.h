// The admin commands for `dqlite-run --files` (extension/programs/files/README.md).
#pragma once

#include "codec/file_store.h"
#include "extension/server/admin/admin_command.h"

namespace dqlite::extension {

// These two take the name of a lock, and return encoded codec::FilesFacts and codec::FilesDetails. They never wait for another
// member. kBusy: ask again.
extern const AdminCommand kFilesFactsCommand;
extern const AdminCommand kFilesDetailsCommand;
// Waits briefly for the leader to raise the feature level for pages, and returns an encoded codec::PagesAnswer.
extern const AdminCommand kFilesPagesCommand;
// Asks all members, and returns the encoded IDs of those in FilesFacts::member_count that have no launcher, and have brought no database.
extern const AdminCommand kFilesPlainCommand;

// Fails if the cluster stores files for the lock, and its launcher has no --files.
Status check_uses_files(LocalNode& node, const std::string& lock, codec::FilesReadiness files);
// Returns the member that has brought the data, or 0.
raft::NodeId origin_of_data(LocalNode& node);

}  // namespace dqlite::extension
