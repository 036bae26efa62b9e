// Tells a database from a later one of the same name, for connections and processes that knew it before a drop. They
// identify it by its ID, which is never used twice. Any thread.
#pragma once

#include <string>

#include "codec/sharing.h"
#include "vfs/replica/database_directory.h"
#include "vfs/replica/log_applier.h"

namespace dqlite::vfs {

inline uint64_t id_to_send(uint64_t id) {
  return id != 0 ? id : codec::sharing::kAnyDatabase;
}

// Creates no file. Fails with `dropped_error`, or with kBusy if this node has not applied the CREATE yet.
Result<SharedDatabase> find_database(DatabaseDirectory& databases, const std::string& name, uint64_t id);

// Waits until this node has applied the drop of the database `id`, and returns the log index of the transaction `name`.
// kNotCommitted: it is not in the log between `sent_after` and the drop. kUnknown: this node cannot tell.
Result<uint64_t> find_outcome_after_drop(DatabaseDirectory& databases, LogApplier& applier, uint64_t id,
                                         uint64_t name, uint64_t sent_after, Deadline deadline);

}  // namespace dqlite::vfs
