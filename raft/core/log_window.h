// What the core knows of its log: the term of every entry, and the newest entries themselves.
//
// Terms are stored as runs, so memory does not grow with the number of entries. The entries in memory are
// always a suffix of the log, which is empty after a restart. An entry that was not yet handed out to be
// applied, or is not yet durable, always stays; of the others as many stay as the cache has room for. Part of
// Core; used by one thread at a time.
//
// Invariants: L1 runs ascend in index and in term, and the first begins right after the start; L2 the cached
// entries are contiguous, end at `last_index` and have the terms of the runs.
#pragma once

#include <deque>
#include <optional>
#include <vector>

#include "raft/core/types.h"

namespace dqlite::raft {

class LogWindow {
 public:
  // `runs`: the first index and the term of each run, after `start`.
  LogWindow(EntryId start, std::vector<EntryId> runs, Index last_index);

  [[nodiscard]] EntryId start() const { return start_; }
  [[nodiscard]] Index last_index() const { return last_index_; }
  [[nodiscard]] EntryId last() const {
    return {last_index_, runs_.empty() ? start_.term : runs_.back().term};
  }
  // The term of an entry, known from the start's own index to the last.
  [[nodiscard]] std::optional<Term> term_at(Index index) const;
  [[nodiscard]] bool holds(EntryId id) const { return term_at(id.index) == id.term; }
  // The largest entry at or below `index` whose term is at most `term`. From there on two logs that differ at
  // `index` may agree, and a leader finds that point with one message per term [R7]. Never below the start,
  // whose entry is committed; an `index` below the start is returned as it is, with term 0.
  [[nodiscard]] EntryId largest_not_above(Index index, Term term) const;

  void append(Entry entry);        // its index must be last_index() + 1
  void truncate_from(Index from);  // must be above the start
  void compact_to(EntryId start);  // must be an entry of the log
  void reset(EntryId start);       // leaves an empty log after `start`

  // The first entry in memory; last_index() + 1 if there is none.
  [[nodiscard]] Index cache_begin() const { return last_index_ + 1 - cache_.size(); }
  [[nodiscard]] const Entry* cached(Index index) const;
  // Returns entries from memory, up to `to` or `max_bytes`, but at least one; none if `from` is not in
  // memory.
  [[nodiscard]] std::vector<Entry> slice(Index from, Index to, size_t max_bytes) const;
  // True if the entries from `from` on have at least `bytes`, or are not all in memory.
  [[nodiscard]] bool has_bytes(Index from, size_t bytes) const;
  // Drops the oldest entries at or below `up_to` from memory, until `cache_bytes` are left.
  void evict(Index up_to, size_t cache_bytes);

 private:
  void forget_front();

  EntryId start_;
  std::vector<EntryId> runs_;
  Index last_index_;
  std::deque<Entry> cache_;
  size_t cached_bytes_ = 0;
};

}  // namespace dqlite::raft
