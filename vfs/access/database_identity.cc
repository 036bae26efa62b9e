#include "vfs/access/database_identity.h"

#include <thread>

#include "vfs/database/dropped_error.h"

namespace dqlite::vfs {

Result<SharedDatabase> find_database(DatabaseDirectory& databases, const std::string& name, uint64_t id) {
  SharedDatabase database = databases.find_id(id);
  if (database != nullptr ? database->is_dropped() : databases.catalog().was_dropped(id))
    return dropped_error(name);
  // A database gets its ID a moment before the catalog lists it by that.
  if (database == nullptr) database = databases.find_name(name);
  if (database != nullptr && database->id() == id) return database;
  return Status(Code::kBusy, "the node has not received " + name + " from the cluster yet; retry");
}

// After a restart the drop is known before the entries up to it have been applied again.
Result<uint64_t> find_outcome_after_drop(DatabaseDirectory& databases, LogApplier& applier, uint64_t id,
                                         uint64_t name, uint64_t sent_after, Deadline deadline) {
  Catalog& catalog = databases.catalog();
  const auto is_applied = [&] {
    if (!catalog.was_dropped(id)) return false;
    const uint64_t last_drop = catalog.last_drop().index;
    return applier.applied_point().index >= last_drop;
  };
  if (id == 0) return Status::unexplained(Code::kUnknown);
  while (!is_applied()) {
    if (Clock::now() >= deadline) return Status::unexplained(Code::kUnknown);
    std::this_thread::sleep_for(databases.timings().retry_pause);
  }
  Result<uint64_t> index = applier.outcomes().find(name, sent_after);
  return index.status().code() == Code::kNotFound ? Status::unexplained(Code::kNotCommitted) : index;
}

}  // namespace dqlite::vfs
