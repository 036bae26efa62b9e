// Reads entries back from segments, and checks that the bytes are theirs.
//
// Used by Log::read on any thread, also during an append: a record is never overwritten, and a segment stays
// readable while somebody holds it. The other accesses to a segment's file outside recovery are here, too.
#pragma once

#include <deque>
#include <memory>
#include <string>
#include <vector>

#include "codec/base/status.h"
#include "raft/core/types.h"
#include "raft/log/segment.h"

namespace dqlite::raft {

struct EntryLocation {
  std::shared_ptr<Segment> segment;
  EntryId id;
  uint64_t offset = 0;
  uint64_t record_bytes = 0;
};

// Returns kCorrupt if a record is not that of its entry, and kIo if the disk fails.
Result<std::vector<Entry>> read_entries(const std::vector<EntryLocation>& locations);

// True if the file holds anything but a header and zeros.
Result<bool> segment_was_used(Disk& disk, const std::string& path);

// Removes segments from the oldest on, and stops at one that cannot be removed. What is left over does no
// harm.
Status remove_segments(Disk& disk, const std::deque<std::shared_ptr<Segment>>& segments);

}  // namespace dqlite::raft
