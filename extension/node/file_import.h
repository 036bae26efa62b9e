// Adopts many existing files: in place if the node founds its cluster (first_files.h), and otherwise one by one, as an open does
// (vfs/sqlite/adopter.h).
//
// An import stores nothing of its own. Each adoption is atomic, so the next import finds the files that an interrupted one has left.
// Runs in the host, on any thread that may open a database.
#pragma once

#include <string>
#include <vector>

#include "codec/base/status.h"
#include "codec/base/threads/worker.h"
#include "vfs/sqlite/unreplicated_files.h"

namespace dqlite::extension {

class LocalNode;

struct ImportOrder {
  vfs::Selection selection;
  int timeout_ms = 0;           // for each file
  bool may_call_sqlite = true;  // see vfs::OpenRequest
  // True if a new node waits for the other machines without a time limit.
  bool waits_for_cluster = false;
  Cancel is_cancelled{};
};

struct ImportReport {
  size_t imported = 0;
  std::vector<std::string> problems;  // one for each file that was not imported
};

// A problem of one file is reported, and stops no other file. A problem of the cluster ends the import with an error.
Result<ImportReport> import_files(LocalNode& node, const ImportOrder& order);
// Returns how far the newest import has come.
std::string import_progress_text(LocalNode& node);

}  // namespace dqlite::extension
