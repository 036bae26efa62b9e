// Decides which records of an append go into which segment. Pure functions.
//
// A batch never crosses segments. An append that needs several is split into parts, and each part is a batch
// of its own, written and synced before the next one begins. So a record in a segment proves that the segment
// before it is complete.
#pragma once

#include <cstdint>
#include <vector>

#include "codec/bytes.h"
#include "raft/core/types.h"
#include "raft/log/record.h"

namespace dqlite::raft {

// A record to be written: an entry, a truncation or a commit index.
struct NewRecord {
  RecordType type = RecordType::kEntry;
  EntryKind kind = EntryKind::kNoop;
  Index index = 0;
  Term term = 0;
  SharedBytes payload;
  Index next = 0;  // the index of the next entry when all records before this one are written

  [[nodiscard]] uint64_t bytes() const { return record_bytes(payload ? payload->size() : 0); }
};

struct BatchPart {
  // 0: the part goes into the present segment; otherwise it needs a new one of at least this size.
  uint64_t segment_bytes = 0;
  size_t first_record = 0;
  size_t record_count = 0;  // may be 0: nothing fits, and the segment is only sealed
  bool begins = false;      // a begin record comes first
  bool seals = false;       // a footer comes last
  Index next = 0;           // the index of the next entry at its beginning
  Index next_after = 0;
};

struct PresentSegment {
  uint64_t end = 0;  // where the next record goes
  uint64_t size_bytes = 0;
};

// `records` must not be empty. The first new segment has `next_bytes`, and later ones grow up to `full_bytes`. A
// segment is larger if a single record needs it.
std::vector<BatchPart> plan_batches(const std::vector<NewRecord>& records, const PresentSegment& present,
                                    uint64_t next_bytes, uint64_t full_bytes);

}  // namespace dqlite::raft
