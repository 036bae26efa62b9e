#include "extension/node/drop_database.h"

#include "codec/base/log/event_log.h"
#include "codec/command.h"

namespace dqlite::extension {
namespace {

// The consensus refuses a fence with kRefused, so that it does not retry the command.
Status as_not_committed(Status outcome, const codec::Fence& fence) {
  if (!fence.is_set() || outcome.code() != Code::kRefused) return outcome;
  return {Code::kNotCommitted, outcome.message()};
}

}  // namespace

Result<uint64_t> drop_database(vfs::HostAccess& node, raft::Node& consensus, vfs::Database& database,
                               DropCause cause, Deadline deadline, const codec::Fence& fence) {
  const std::string failure = "cannot drop " + database.name();
  if (fence.is_set()) DQLITE_TRY(as_not_committed(consensus.check_fence(fence), fence).in(failure));

  const uint64_t id = database.id();
  if (id == 0) {
    const Status dropped = node.storage().database_set().drop_unwritten(database);
    return dropped ? Result<uint64_t>(0) : dropped.in(failure);
  }
  if (Status raised = consensus.raise_feature_level(raft::kFeatureLevelEndedStreams, deadline); !raised)
    return raised.in(failure);
  // An explicit drop needs a mark only to cancel the mark of a failed inferred drop.
  if (const bool is_inferred = cause == DropCause::kInferred;
      is_inferred || node.storage().database_set().dropped_copies().is_marked(id)) {
    const auto mark = std::make_shared<const Bytes>(codec::encode(codec::DropMark{id, is_inferred}));
    DQLITE_TRY(consensus.propose_anywhere(mark, deadline, 0, fence).status().in(failure));
  }
  consensus.announce_commit();
  const Result<raft::Index> index = consensus.propose_anywhere(
      std::make_shared<const Bytes>(codec::encode(codec::DropDatabase{id})), deadline, id, fence);
  if (index.status().code() == Code::kUnknown)
    return index.status().in("the outcome of dropping " + database.name() + " is unknown");
  if (!index) return as_not_committed(index.status(), fence).in(failure);
  base::log_event(base::Level::kInfo, "database dropped",
                  {{"database", database.name()}, {"index", *index}, {"node", node.directory()}});
  consensus.expect_entry(*index);
  if (Status applied = consensus.wait_applied(*index, deadline); !applied)
    return applied.in(database.name() + " was dropped, but this node has not removed it yet");
  consensus.await_readers(*index);
  return *index;
}

Result<uint64_t> drop_database(vfs::HostAccess& node, raft::Node& consensus, const std::string& name,
                               Deadline deadline, const codec::Fence& fence) {
  if (Status current = node.read_barrier(deadline); !current) return current.in("cannot drop " + name);
  const vfs::SharedDatabase database = node.databases().find_name(name);
  if (database != nullptr)
    return drop_database(node, consensus, *database, DropCause::kOrdered, deadline, fence);
  return Status(Code::kNotFound,
                "cannot drop " + name + ": the cluster has no database of that name; see dqlite_databases");
}

}  // namespace dqlite::extension
