// Keeps the readable part of a damaged log and moves the rest aside, without deleting anything.
//
// Called by recover_log alone, if it was told to move damage aside (LogOptions::on_damage). The segments
// after the readable part are renamed: `log-7-120` becomes `damaged-log-7-120`, or `damaged-log-7-120-2` if
// that name is taken. The segment in which the readable part ends is copied up to there into a new file,
// which takes its name. It is never truncated in place, since the medium under it may be what failed. The
// damaged segment gets its new name before the copy takes the old one. So after a crash at any point the log
// ends, or is damaged, at the same offset, and the next recovery moves the rest aside.
#pragma once

#include <cstdint>
#include <string>

#include "codec/base/status.h"
#include "raft/log/disk.h"
#include "raft/log/segment.h"

namespace dqlite::raft {

struct ReadablePart {
  uint64_t first_segment = 0;        // the log's oldest; older files are left over
  uint64_t last_segment = 0;         // the one in which the readable part ends; 0: there is none
  const Segment* segment = nullptr;  // that segment, unless it is complete and stays as it is
  uint64_t end = 0;                  // end of its last readable batch
};

// Durable on return. Also removes spares and left-over files. After kFull or kIo some files may have been
// renamed.
Status move_damage_aside(Disk& disk, const std::string& directory, const ReadablePart& readable);

}  // namespace dqlite::raft
