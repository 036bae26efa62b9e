// Writes one batch into one segment, in one write if it is small, and syncs it.
//
// Used by Log on the log-writer thread. After a failure the bytes after `offset` are unknown. After kFull
// the same batch may be written to the same offset again; after any other failure the caller poisons the log.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "codec/base/status.h"
#include "raft/log/batch_plan.h"
#include "raft/log/segment.h"

namespace dqlite::raft {

struct BatchPosition {
  uint64_t offset = 0;  // where the first record goes
  uint64_t batch = 0;
  uint32_t previous = 0;  // header checksum of the record before the batch
  Index commit = 0;
};

struct WrittenBatch {
  uint64_t end = 0;
  uint32_t previous = 0;
  std::vector<uint64_t> offsets;  // where each record begins
};

// `records` are those that `part` names.
Result<WrittenBatch> write_batch(const Segment& segment, const BatchPosition& position, const BatchPart& part,
                                 std::span<const NewRecord> records);

}  // namespace dqlite::raft
