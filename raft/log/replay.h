// Reads the records of a log in order and checks them against each other: the part of recovery that changes
// nothing.
//
// recover_log calls it for one segment after the other. It holds the result of all batches accepted so far;
// an incomplete batch leaves no trace. In memory are the entry index and one buffer, not the payloads.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "codec/base/status.h"
#include "raft/core/configuration.h"
#include "raft/log/entry_index.h"
#include "raft/log/record.h"
#include "raft/log/segment.h"
#include "raft/log/state_file.h"

namespace dqlite::raft {

class Replay {
 public:
  explicit Replay(const DurableState& state);

  enum class End : uint8_t {
    kFooter,   // the segment is complete: continue with the next one
    kStopped,  // no valid next batch at `accepted_end()`; the bytes at `stopped_at()` are not a valid record
  };
  // Accepts the batches of the next segment. A Status means damage or an unknown format; nothing else can
  // fail.
  Result<End> read(Segment& segment);

  // In the segment that was read last: the end of the last accepted batch, and the offset after it at which
  // no valid record was found.
  [[nodiscard]] uint64_t accepted_end() const { return accepted_end_; }
  [[nodiscard]] uint64_t stopped_at() const { return stopped_at_; }
  // The last batch that was accepted in any segment; sequence 0: none.
  struct Extent {
    uint64_t sequence = 0;
    uint64_t begin = 0;
    uint64_t end = 0;
    bool completes_segment = false;  // it ends with the footer
  };
  [[nodiscard]] const Extent& last_batch() const { return last_batch_; }

  [[nodiscard]] uint64_t expected_batch() const { return expected_batch_; }
  [[nodiscard]] Index next_index() const { return accepted_.next; }
  // The highest commit index in the records. The log's start is committed, too, but does not count here: an
  // old truncation may lie below it.
  [[nodiscard]] Index commit() const { return accepted_.commit; }
  [[nodiscard]] uint32_t previous() const { return accepted_.previous; }
  EntryIndex& index() { return index_; }
  std::vector<std::pair<Index, Configuration>>& configurations() { return configurations_; }

 private:
  // The state against which the next record is checked.
  struct Cursor {
    Index next = 0;
    Index commit = 0;
    uint32_t previous = 0;
    bool has_previous = false;  // false at the beginning: the record before the log's first segment is gone
  };
  struct Change {
    RecordHeader record;
    uint64_t offset = 0;
    std::optional<Configuration> configuration;
  };

  [[nodiscard]] bool fits(const RecordHeader& record, const Segment& segment, uint64_t offset,
                          const Cursor& at) const;
  // Reads the payload in pieces, and copies it to `kept` unless that is null. Returns false if its checksum
  // is wrong.
  Result<bool> check_payload(const Segment& segment, SegmentReader& reader, const RecordHeader& record,
                             uint64_t offset, Bytes* kept);
  Result<std::optional<Change>> read_record(const Segment& segment, SegmentReader& reader, uint64_t offset,
                                            Cursor& at);
  Status interpret(const Segment& segment, Change& change, ByteView payload, Cursor& at);
  void accept(const Segment& segment, std::vector<Change>& changes, const Cursor& at, uint64_t begin,
              uint64_t end);

  EntryIndex index_;
  std::vector<std::pair<Index, Configuration>> configurations_;
  Cursor accepted_;
  uint64_t expected_batch_;
  uint64_t accepted_end_ = 0;
  uint64_t stopped_at_ = 0;
  Extent last_batch_;
  bool begun_ = false;  // a record was accepted
};

}  // namespace dqlite::raft
