// Restores the first state of a cluster that starts from an archive.
//
// A process may be too short-lived to write a base or to run a drill, so a start does both before the cluster exists: its
// restore has just proved the archive. It writes a base that is due into the folder of the restored position, so that a
// cluster that only reads has no folder, and deletes some expired objects. A failure of either is only logged.
//
// It runs on the calling thread.
#pragma once

#include <memory>
#include <string>

#include "extension/archive/descent.h"
#include "extension/archive/replay.h"

namespace dqlite::extension::archive {

struct StartRequest {
  std::string at;             // as Planner::plan_restore takes it; `latest` in lower case
  bool is_read_only = false;  // the cluster does not write to this archive
  UtcTime now = utc_now();
};

struct Start {
  std::unique_ptr<Replay> replay;  // has finished
  Descent descent{};
};

// `objects` must outlive the result. kRefused: as from the planner; or a time or position would discard what was written
// since an earlier start from it.
Result<Start> start_from_archive(ObjectStore& objects, const StartRequest& request, ReplayOptions options);

}  // namespace dqlite::extension::archive
