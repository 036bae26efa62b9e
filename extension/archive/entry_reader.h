// Reads the entries of a line in their order, each with its time.
//
// A transaction has the time of the mark before it in its term (codec/command.h). One without a mark has that of the
// next mark in its piece or else that of the piece, both of which are later. So has a DROP, which any member may propose.
//
// Where pieces overlap, an intact one serves for a damaged one, and all must agree: they differ if a copy of the cluster
// has run in the same term. One thread.
#pragma once

#include <map>
#include <optional>
#include <span>
#include <vector>

#include "codec/base/threads/worker.h"
#include "extension/archive/fetcher.h"
#include "extension/archive/line.h"

namespace dqlite::extension::archive {

struct TimedEntry {
  raft::EntryId id;
  ByteView command;  // empty for an entry of another kind; valid until the next call of the reader
  UtcTime time;
  UtcTime latest;  // it was proposed no later than this
};

// Returns a time by which all of these entries were proposed, if their marks tell one.
std::optional<UtcTime> latest_time_of(std::span<const raft::Entry> entries);

class EntryReader {
 public:
  // Reads the entries after `after`. The store and the line must outlive it.
  EntryReader(ObjectStore& store, const Line& line, Place after);

  // The last entry that was returned.
  [[nodiscard]] Place place() const { return place_; }
  [[nodiscard]] bool is_at_end() const { return place_ == line_.end(); }
  // After the tip of a branch it returns the start of the next one, without a command. The error for a missing or
  // damaged piece names it, and the last position that can be read.
  Result<TimedEntry> next(const Cancel& is_cancelled);
  // Compares the overlapping pieces that were not needed. Called at the end.
  Status check_rest(const Cancel& is_cancelled);
  [[nodiscard]] const Fetcher& fetcher() const { return fetcher_; }

 private:
  [[nodiscard]] const Branch& branch() const { return line_.branches()[place_.branch]; }
  // Returns null after the last piece of the present branch.
  [[nodiscard]] const Object* upcoming() const;
  Result<TimedEntry> enter_next_branch(const Cancel& is_cancelled);
  Status load_piece(const Cancel& is_cancelled);
  void take_entries(const Object& piece, const std::vector<PieceEntry>& entries);
  Status compare_overlap(const Object& piece);

  const Line& line_;
  const Place after_;
  Fetcher fetcher_;
  Place place_;
  Bytes content_;
  std::vector<TimedEntry> entries_;  // those of the current piece that are on the branch
  Status damage_;                    // of the last piece that could not be read
  std::optional<UtcTime> mark_;
  raft::Term mark_term_ = 0;
  std::map<raft::Index, uint64_t> checksums_;  // of the entries that a later piece has, too
};

}  // namespace dqlite::extension::archive
