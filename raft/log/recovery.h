// Recovery: reads the log's files after a stop of any kind, tells a torn tail from damage, and makes the
// result durable before anybody relies on it.
//
// Log::open calls `recover_log` once, before any other thread knows the log. It reads all segments, from the
// oldest on, as one stream of batches. A batch is accepted completely or not at all: its records follow each
// other (chain, index, batch number), every checksum is right, and the last record is marked as the last.
// Batch numbers are consecutive, and a batch is written only after the one before it was synced. So if the
// stream stops where batch E is expected, this is the verdict:
//
//   what is there                                      verdict
//   a  zeros to the end                                clean end
//   b  bad bytes; no valid record of a batch above E,  torn tail of a batch that was never acknowledged: cut
//      and no commit index at or above the next entry
//   c  a valid record of a batch above E, in this or   damage: E was synced before that record was written
//      a later segment                                 [A8]
//   d  a commit index at or above the next entry, in   damage: an entry that was durable and committed is
//      any valid record, or the log's start            not here
//   e  the next segment is missing after a footer, a  damage: a segment is durable, with its name, before
//      gap in the sequence, a live name with a bad     the footer that leads to it and before its first
//      header or a wrong size                          record [B12]
//   f  a read error                                    damage, never torn
//
// A torn tail is overwritten with zeros. Damage is reported with file, offset and index range; what becomes
// of the log is the caller's choice (OnDamage):
//   kRefuse        returns kCorrupt; changes nothing
//   kKeepReadable  keeps the part in front of the damage, for reading only; changes nothing
//   kMoveAside      makes that part the log, which continues, and renames the rest (raft/log/recovery.cc). Only
//                  for a member that has stored before that its vote is suspended
//                  (`Recovered::vote_suspended_below`): it may have acknowledged entries that are no longer in its
//                  log
//
// The result must be made durable [A12]: after `kill -9` the last batch may be in the page cache only, and
// after a failed sync its pages may even be marked clean. So the last batch is written again with equal
// bytes, together with the zeros over the torn tail, and synced. It is written in place and not to a copy,
// for these reasons:
//   - Equal bytes can tear only into themselves.
//   - The batches before it are durable, since their syncs returned before the last one began, and are not
//     touched.
//   - After a crash in the middle, the tail is judged again in the same way.
//   - A node with a full disk can still start.
//
// Nothing after the last batch was acknowledged, so the zeros lose nothing. They ensure that no byte there
// is ever taken for a part of the next batch, which gets the same number E.
#pragma once

#include <deque>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "codec/base/status.h"
#include "raft/core/configuration.h"
#include "raft/log/disk.h"
#include "raft/log/entry_index.h"
#include "raft/log/log.h"
#include "raft/log/segment.h"
#include "raft/log/state_file.h"

namespace dqlite::raft {

struct RecoveredLog {
  // In ascending order, without a gap; the last one takes the next batch.
  std::deque<std::shared_ptr<Segment>> segments;
  // The sequence number of a new segment that must take the next batch, or 0. A damaged log needs one if what
  // is kept of it is empty or ends with a complete segment.
  uint64_t segment_wanted = 0;
  EntryIndex index;
  std::vector<std::pair<Index, Configuration>> configurations;
  Index commit = 0;  // the highest durable commit index, at least the start
  uint64_t end = 0;  // where the next record goes in the last segment
  uint64_t next_batch = 0;
  uint32_t previous = 0;  // header checksum of the last record
  std::string note;       // what was cut off, or empty
  std::string damage;     // where, what and which entries; empty: none
  Term highest_term = 0;  // highest term in any valid record that was seen, accepted or not
  EntryId former_end;     // see Log::former_end
};

// `state` must be durable already, and `directory` must hold a log that was once begun.
Result<RecoveredLog> recover_log(Disk& disk, const std::string& directory, const DurableState& state,
                                 const LogOptions& options);

}  // namespace dqlite::raft
