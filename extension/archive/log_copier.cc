#include "extension/archive/log_copier.h"

#include <algorithm>
#include <tuple>

#include "extension/archive/entry_reader.h"

namespace dqlite::extension::archive {
namespace {

constexpr int kMostComparisons = 4;  // a replaced key makes every piece unreadable

}  // namespace

Result<std::optional<raft::EntryId>> LogCopier::find_own_end(const Listing& listing,
                                                             std::string* objection) const {
  std::vector<const Object*> ends;
  for (const std::vector<Object>* list : {&listing.pieces, &listing.heads}) {
    for (const Object& object : *list) {
      if (object.last.index >= facts.start.index && object.last.index <= facts.applied)
        ends.push_back(&object);
    }
  }
  std::ranges::sort(ends, std::greater(), [](const Object* end) {
    return std::tuple(end->last, end->kind == ObjectKind::kPiece, end->time);
  });
  int comparisons = 0;
  for (const Object* end : ends) {
    DQLITE_TRY_VALUE(const bool is_own, is_in_log(end->last));
    if (!is_own) continue;
    const Status same =
        objection != nullptr && end->kind == ObjectKind::kPiece ? compare(*end) : Status::ok();
    if (same) return std::optional(end->last);
    if (!is_damage(same)) return same;
    if (comparisons++ == 0) *objection = same.message();
    if (comparisons == kMostComparisons) break;
  }
  return std::optional<raft::EntryId>();
}

Result<bool> LogCopier::is_in_log(raft::EntryId entry) const {
  if (entry.index == facts.start.index) return entry == facts.start;
  DQLITE_TRY_VALUE(const std::vector<raft::Entry> entries, source.read(entry.index, 1));
  return !entries.empty() && entries.front().id() == entry;
}

// Compares those entries of `piece` that the Raft log still has.
Status LogCopier::compare(const Object& piece) const {
  const std::string name = name_of(facts.cluster, piece);
  DQLITE_TRY_VALUE(const Bytes content, objects.read(name, is_cancelled));
  const Result<std::vector<PieceEntry>> stored = decode_piece(piece, content);
  if (!stored) return stored.status().in(name + " is corrupt");
  const raft::Index first = std::max(piece.previous.index, facts.start.index) + 1;
  const Result<std::vector<raft::Entry>> entries = source.read(first, content.size());
  if (!entries) return {Code::kBusy, entries.status().message()};
  for (const raft::Entry& entry : *entries) {
    if (entry.index > piece.last.index) break;
    const ByteView payload = entry.payload ? ByteView(*entry.payload) : ByteView();
    if (!std::ranges::equal(payload, (*stored)[entry.index - piece.previous.index - 1].payload)) {
      return {Code::kRefused,
              name +
                  " differs from this node's Raft log, so a copy of this cluster writes to the "
                  "same store; stop that copy, or give it another store"};
    }
  }
  return Status::ok();
}

Result<Object> LogCopier::write_piece(raft::EntryId previous, raft::Index end) const {
  DQLITE_TRY_VALUE(std::vector<raft::Entry> read, source.read(previous.index + 1, kPieceBytes));
  if (read.empty()) return Status(Code::kBusy, "the Raft log is still being written");
  const auto is_beyond = [&](const raft::Entry& entry) {
    return entry.term != read.front().term || entry.index > end ||
           entry.index - previous.index > kMostPieceEntries;
  };
  const std::span<const raft::Entry> entries(read.begin(), std::ranges::find_if(read, is_beyond));
  // The archive must have every transaction up to the time of a piece. Therefore only a leader that writes all its
  // applied entries may use the current time.
  const UtcTime marked = latest_time_of(entries).value_or(facts.time);
  const bool is_complete = facts.role == LogFacts::Role::kLeader && entries.back().index == facts.applied;
  Object piece{ObjectKind::kPiece, entries.back().id(), previous,
               is_complete ? std::max(facts.time, marked) : marked};
  const Bytes content = encode_piece(entries);
  read.clear();  // frees their memory before the compression takes as much again
  const Result<uint64_t> size = objects.write(name_of(facts.cluster, piece), content, is_cancelled);
  if (!size) return Status(Code::kIo, size.status().message());
  piece.size_bytes = *size;
  return piece;
}

}  // namespace dqlite::extension::archive
