// Writes one committed state of a database to a plain SQLite file, while the node continues.
//
//   <path>.part     while it is written
//   <path>          when it is complete and synced, also after a crash; never replaces another file
//
// The file is byte for byte what a checkpoint of the same state leaves: format versions for a rollback
// journal, and the stamp of its log index. Its pages are hashed on the way, and it gets its name only if they
// give the database's rolling checksum. So no corrupt page gets into a backup.
//
// Called on the application's thread; commits and checkpoints continue (vfs/database/state_reader.h).
#pragma once

#include <string>

#include "codec/base/threads/worker.h"
#include "vfs/database/database.h"
#include "vfs/file/backup_file.h"
#include "vfs/os/files.h"

namespace dqlite::vfs {

// Returns the log index of the state that was written; 0: the database is not created yet, and the file is
// empty. After a failure nothing is left over, except for a .part that another call writes.
//
// kFull: no disk space. kBusy: see StateReader::read. kCorrupt: this node's copy is damaged. kRefused: `path`
// cannot be written, and the message says why.
Result<uint64_t> write_backup(Files& files, Database& database, const std::string& path,
                              const Cancel& is_cancelled);

// The part that a guest shares: writes the pages of `state` to `file`, which has begun, and finishes it. `subject`
// follows "the pages" in the message about a wrong checksum.
Status copy_to_backup(BackupFile& file, const CheckpointRecord& state, const PageSource& read,
                      const std::string& subject, const Cancel& is_cancelled);

}  // namespace dqlite::vfs
