// Prepares a directory for its node: inspects it, plans the start, takes the lock, and carries the plan out.
//
// The lock is taken after the planning. So a refused start changes nothing, and no other process waits while this one asks the
// archive. Called on the thread that starts the node.
#pragma once

#include <memory>
#include <optional>

#include "extension/node/start/restored_files.h"
#include "extension/node/start/start_plan.h"
#include "raft/log/identity.h"
#include "vfs/replica/database_directory.h"

namespace dqlite::extension {

constexpr const char* kCannotStoreJoin = "cannot store the join address";

struct PreparedStart {
  std::unique_ptr<raft::IdentityFile> identity{};  // holds the lock; null if another process has it
  StartCaller caller{};
  StartPlan plan{};
  std::string listened{};              // the stored address before this start
  std::optional<Download> download{};  // the files of an undone restore, for the next one
};

Result<PreparedStart> prepare_start(const vfs::NodePaths& paths, const StartCaller& caller,
                                    const vfs::OpenParameters& parameters);

// Fails if a machine in `join` cannot connect to `listen`. Waits for the resolver during half of the remaining time.
Status check_reachable(const std::string& join, const std::string& listen, Deadline deadline);
// Checks the values that vfs cannot judge: the addresses, and the moment of `restore=`.
Status check_node_values(const vfs::OpenParameters& parameters);
// Refuses a new node on a network file system.
Status check_file_system(const StartFacts& facts);
// Checks the settings of the archive, without a request. A member that keeps its archive checks only the variables, because it must
// start while the store is unavailable. It then reports invalid settings, and archives nothing.
Status check_archive_settings(const StartFacts& facts, const StartPlan& plan);

}  // namespace dqlite::extension
