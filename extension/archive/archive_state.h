// What a node knows of its archive, for dqlite_status and the metrics.
#pragma once

#include <chrono>
#include <optional>
#include <string>
#include <vector>

#include "extension/archive/utc_time.h"
#include "raft/core/types.h"

namespace dqlite::extension::archive {

struct ArchiveState {
  raft::Index index = 0;               // the last entry that is known to be restorable; 0: none
  std::chrono::milliseconds lag{0};    // age of the oldest transaction that is not known to be
  std::optional<UtcTime> base_time{};  // of the newest base
  // What has failed and has not succeeded since, with the store's own error; empty: nothing.
  std::string problem{};
  // The problems that need attention. A store that fails is among them only when the lag or a base is overdue.
  std::vector<std::string> warnings{};
};

}  // namespace dqlite::extension::archive
