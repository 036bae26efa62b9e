// The location of every log entry on disk, in 16 bytes of memory for each, whatever its payload.
//
// Filled by recovery and Log::append, read by Log::read. Holds the entries above `start`; those up to it were
// compacted. Offsets are stored in units of 8 bytes, terms as runs. Not synchronised: Log guards it.
#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>
#include <optional>
#include <vector>

#include "raft/core/types.h"

namespace dqlite::raft {

struct EntryExtent {
  uint64_t segment = 0;       // sequence number
  uint64_t offset = 0;        // where the record begins
  uint64_t record_bytes = 0;  // header, payload and padding
  Term term = 0;
};

class EntryIndex {
 public:
  explicit EntryIndex(EntryId start = {}) : start_(start) {}

  // `index` must be last_index() + 1.
  void append(Term term, uint64_t segment, uint64_t offset, uint64_t record_bytes);
  // Removes the entries from `from` on.
  void truncate(Index from);
  // Removes the entries up to `start`.
  void drop_prefix(EntryId start);

  [[nodiscard]] EntryId start() const { return start_; }
  [[nodiscard]] Index last_index() const { return start_.index + slots_.size(); }
  [[nodiscard]] bool contains(Index index) const { return index > start_.index && index <= last_index(); }
  [[nodiscard]] EntryExtent extent(Index index) const;  // `index` must be contained
  // Returns 0 outside the log, and the start's own term for its index.
  [[nodiscard]] Term term_at(Index index) const;
  [[nodiscard]] std::vector<EntryId> term_runs() const { return {runs_.begin(), runs_.end()}; }
  [[nodiscard]] uint64_t size_bytes() const { return end_of(last_index()) - base_; }
  // Size of the records after `from` up to `to`, as far as they are in the log.
  [[nodiscard]] uint64_t bytes_between(Index from, Index to) const {
    to = std::min(to, last_index());
    return from < to ? end_of(to) - end_of(from) : 0;
  }
  // The smallest index above which the records have at most `bytes`.
  [[nodiscard]] Index tail_begin(uint64_t bytes) const;

 private:
  struct Slot {
    uint32_t segment;       // the low half of the sequence number
    uint32_t offset_units;  // so a segment has at most 32 GiB
    uint64_t end;           // sum of the sizes of all records up to this one
  };
  static_assert(sizeof(Slot) == 16);
  [[nodiscard]] uint64_t end_of(Index index) const {
    return index <= start_.index ? base_ : slots_[index - start_.index - 1].end;
  }

  EntryId start_;
  uint64_t base_ = 0;  // `end` of the entry at the start
  std::deque<Slot> slots_;
  std::deque<EntryId> runs_;  // the first index and the term of each run, ascending
};

}  // namespace dqlite::raft
