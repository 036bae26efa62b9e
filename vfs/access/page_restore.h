// Replaces the content of a database with that of a plain SQLite file, in one transaction.
//
// The transaction has only the pages that differ. So its memory and its disk space follow the change, on every node.
// SQLite's backup API would write all pages, in a time that grows with the square of their number in WAL mode.
// Other writers wait while the two are compared.
//
// Runs in a host or a guest, on a thread of the application.
#pragma once

#include <functional>

#include "vfs/access/node_access.h"
#include "vfs/file/page_changes.h"

namespace dqlite::vfs {

struct RestoreSource {
  uint32_t page_size = 0;
  uint32_t page_count = 0;
  PageSource read{};  // is called in the order of the pages, and may return page 1 as it is in the file
  uint64_t max_transaction_mb = UINT32_MAX;  // the limit for the pages that differ
};

// Is told how many pages have been compared, and returns false to cancel. The last call, with all pages, precedes the commit.
using RestoreProgress = std::function<bool(uint32_t done_pages)>;

// Returns the log index of the commit. kRefused: the page sizes differ. The other codes are those of a COMMIT.
Result<uint64_t> restore_pages(const DatabaseAccess& database, const RestoreSource& source,
                               const CommitTerms& terms, const RestoreProgress& progress);

}  // namespace dqlite::vfs
