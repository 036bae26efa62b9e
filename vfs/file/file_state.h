// The states of a database's file, and the one table that says what a node does about each. Pure.
//
// Whether the database is served is a separate property: see Database::quarantine.
#pragma once

#include <cstdint>

namespace dqlite::vfs {

enum class FileState : uint8_t {
  // The cluster has not created the database.
  kNoFile,      // no file is open
  kUnrecorded,  // a file without a checkpoint record is open

  // The file is open.
  kInPlace,       // it has its name, and holds the checkpoint of its record
  kUnlinked,      // it was deleted or moved
  kReplaced,      // another file has taken its name
  kMovedStale,    // it was moved before all commits were in it, and cannot be completed
  kNameless,      // it has never had its name, because another file could not be moved
  kOverwritten,   // another program wrote into it
  kAwaitingCopy,  // it is empty, in the place of a file that was lost

  // The file could not be opened. The node has no descriptor and no lock.
  kMissing,       // nothing has its name
  kMissingStale,  // nothing has its name, and the Raft log may have commits that it lacks
  kChanged,       // it does not hold the checkpoint of its record, or has a foreign -wal or -journal
  kUnreadable,    // reading it fails, or it is not a regular file
  kForbidden,     // this process lacks the permission
  kRecordLost,    // its checkpoint record is missing, unreadable or older than the file
};

constexpr bool is_unusable(FileState state) {
  return state >= FileState::kMissing;
}

enum class Members : uint8_t { kAlone, kSeveral };
enum class OnDelete : uint8_t { kRestore, kDrop };  // the URI parameter

enum class FileAction : uint8_t {
  kNone,
  kRestore,    // copy the open file back to its name, when that is free
  kDrop,       // take the deletion for an order, unless extension/node/deleted_files.h finds an objection
  kFetch,      // get the pages from another member
  kMoveAside,  // rename what is there, begin with an empty file, and fetch
  kRecreate,   // create the database anew, and fetch; the file is kept unless it equals the fetched copy
  kTakeOver,  // accept what plain SQLite wrote, if extension/node/changed_files.h allows it; otherwise leave it
  kLeave,     // change nothing; the database is unavailable until an operator acts
};

FileAction decide(FileState state, Members members, OnDelete on_delete);

}  // namespace dqlite::vfs
