// The questions that a start asks of an archive. They only read. Any thread.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "codec/base/threads/worker.h"
#include "extension/archive/descent.h"
#include "extension/node/start/start_plan.h"

namespace dqlite::extension {

// Returns true if a cluster has written a base. Retries for a minute, unless it is cancelled.
Result<bool> archive_has_data(const std::string& location, const Cancel& is_cancelled);

// The other functions time out within seconds if the store does not answer, even if a call to it hangs.

Result<bool> probe_archive(const std::string& location);
// `own` is the end of a sole member's Raft log.
StartFacts::History compare_history(const std::string& location, const archive::Position& own,
                                    const archive::Descent& descent);
// Returns kYes if the store lists all objects that a restore of `at` needs.
StartFacts::Restorable probe_restore(const std::string& location, const std::string& at);

struct ArchivedFile {
  bool is_written = false;  // true if the restore is known to write the database
  std::optional<std::vector<std::string>>
      names{};  // of all databases, if the restore is known not to write it
};
ArchivedFile find_archived_file(const std::string& location, const std::string& at, const std::string& name);

}  // namespace dqlite::extension
