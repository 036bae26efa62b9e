// Collects the facts for `plan_start`. It changes no file, takes no lock, and does not call SQLite.
//
// Any thread. The calls block on the disk, and for a bounded time on the archive's store.
#pragma once

#include <vector>

#include "extension/node/start/provisional_restore.h"
#include "extension/node/start/start_plan.h"
#include "raft/log/identity.h"

namespace dqlite::extension {

// The facts, and the details behind them that `carry_out` needs.
struct StartInspection {
  vfs::NodePaths paths;
  StartFacts facts{};
  raft::Identity identity{};  // as the previous start has left it
  archive::Descent descent{};
  raft::EntryId log_end{};                     // known with `facts.members`
  std::vector<VerifiedFile> verified_files{};  // known with `facts.are_files_restored`
};

// Returns the caller that makes this request.
StartCaller caller_of(const vfs::OpenRequest& request, StartCaller::Kind kind);

// Returns the fact about the file of the database `name`, for a node that is no member.
StartFacts::File inspect_plain_file(const std::string& directory, const std::string& name);

// Reads the facts that cost little.
Result<StartInspection> inspect(const vfs::NodePaths& paths, const StartCaller& caller);

// Calls `plan_start`, and adds the facts that it asks for, until the plan has no question.
Result<StartPlan> complete_plan(StartInspection& inspection, const vfs::OpenParameters& parameters);

}  // namespace dqlite::extension
