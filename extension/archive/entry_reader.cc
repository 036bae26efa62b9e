#include "extension/archive/entry_reader.h"

#include <algorithm>
#include <utility>

#include "codec/checksum.h"
#include "codec/command.h"
#include "extension/client/log_position.h"

namespace dqlite::extension::archive {
namespace {

constexpr std::chrono::milliseconds kRestOfMark{codec::kTimeMarkMs - 1};

std::optional<UtcTime> mark_in(ByteView command) {
  const std::optional<uint64_t> time_ms = codec::decode_time_mark(command);
  return time_ms ? std::optional(UtcTime(std::chrono::milliseconds(*time_ms))) : std::nullopt;
}

// Checking the size first avoids decoding every transaction.
bool is_drop_command(ByteView command) {
  constexpr size_t kDropBytes = 10;
  if (command.size() != kDropBytes) return false;
  const Result<codec::Command> decoded = codec::decode(command);
  return decoded && std::holds_alternative<codec::DropDatabase>(*decoded);
}

std::vector<Object> pieces_between(const Branch& branch, raft::Index after, raft::Index end) {
  std::vector<Object> pieces;
  for (const Object& piece : branch.pieces()) {
    if (after < end && piece.previous.index < end && branch.last_in(piece) > after) pieces.push_back(piece);
  }
  return pieces;
}

}  // namespace

std::optional<UtcTime> latest_time_of(std::span<const raft::Entry> entries) {
  for (auto entry = entries.rbegin(); entry != entries.rend(); ++entry) {
    if (entry->kind != raft::EntryKind::kCommand || !entry->payload) continue;
    if (is_drop_command(*entry->payload)) break;
    if (const std::optional<UtcTime> mark = mark_in(*entry->payload)) return *mark + kRestOfMark;
  }
  return std::nullopt;
}

EntryReader::EntryReader(ObjectStore& store, const Branch& branch, raft::Index after, raft::Index end)
    : branch_(branch),
      after_(after),
      end_(end),
      fetcher_(store, branch.cluster(), pieces_between(branch, after, end)),
      index_(after) {}

Result<TimedEntry> EntryReader::next(const Cancel& is_cancelled) {
  while (entries_.empty() || entries_.back().id.index <= index_) {
    if (fetcher_.upcoming() == nullptr || fetcher_.upcoming()->previous.index > index_) {
      return Status(Code::kCorrupt, damage_.message() + "; the last position that can be restored is " +
                                        position_text(branch_.cluster(), index_));
    }
    DQLITE_TRY(load_piece(is_cancelled));
  }
  return entries_[++index_ - entries_.front().id.index];
}

Status EntryReader::check_rest(const Cancel& is_cancelled) {
  while (fetcher_.upcoming() != nullptr) DQLITE_TRY(load_piece(is_cancelled));
  return Status::ok();
}

// A corrupt piece yields no entries. That is not an error yet, because another piece may overlap it.
Status EntryReader::load_piece(const Cancel& is_cancelled) {
  const Object piece = *fetcher_.upcoming();
  entries_.clear();
  content_ = Bytes();
  Result<Bytes> content = fetcher_.next(is_cancelled);
  if (!content && !is_damage(content.status())) return content.status();
  if (!content) {
    damage_ = content.status();
    return Status::ok();
  }
  content_ = std::move(*content);
  const Result<std::vector<PieceEntry>> entries = decode_piece(piece, content_);
  if (!entries) {
    damage_ = entries.status().in(name_of(branch_.cluster(), piece) + " is corrupt");
    return Status::ok();
  }
  take_entries(piece, *entries);
  return compare_overlap(piece);
}

void EntryReader::take_entries(const Object& piece, const std::vector<PieceEntry>& entries) {
  if (std::exchange(mark_term_, piece.last.term) != piece.last.term) mark_.reset();
  std::vector<size_t> unmarked;  // since the last mark
  const size_t count = branch_.last_in(piece) - piece.previous.index;
  for (size_t i = 0; i < count; i++) {
    const ByteView command = entries[i].kind == raft::EntryKind::kCommand ? entries[i].payload : ByteView();
    entries_.push_back({{piece.previous.index + 1 + i, piece.last.term}, command, piece.time, piece.time});
    const std::optional<UtcTime> mark = mark_in(command);
    if (mark) mark_ = mark;
    unmarked.push_back(i);
    if (!mark_ || is_drop_command(command)) continue;
    for (const size_t first = mark ? 0 : unmarked.size() - 1; unmarked.size() > first; unmarked.pop_back()) {
      entries_[unmarked.back()].time = *mark_;
      entries_[unmarked.back()].latest = *mark_ + kRestOfMark;
    }
  }
}

Status EntryReader::compare_overlap(const Object& piece) {
  const raft::Index shared_after =
      fetcher_.upcoming() != nullptr ? fetcher_.upcoming()->previous.index : end_;
  for (const TimedEntry& entry : entries_) {
    const raft::Index index = entry.id.index;
    if (index <= after_ || index > end_ || (index <= shared_after && !checksums_.contains(index))) continue;
    const uint64_t checksum = codec::checksum(entry.command);
    if (checksums_.try_emplace(index, checksum).first->second == checksum) continue;
    return {
        Code::kRefused,
        "the archive has two histories with the same positions: entry " + std::to_string(index) + " in " +
            name_of(branch_.cluster(), piece) +
            " differs from that in another piece, so a copy of the cluster has written to this store; restore " +
            position_text(branch_.cluster(), index - 1) + ", or move the pieces of one history away"};
  }
  checksums_.erase(checksums_.begin(), checksums_.upper_bound(shared_after));
  return Status::ok();
}

}  // namespace dqlite::extension::archive
