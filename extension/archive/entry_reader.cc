#include "extension/archive/entry_reader.h"

#include <utility>

#include "codec/checksum.h"
#include "codec/command.h"
#include "extension/client/log_position.h"

namespace dqlite::extension::archive {
namespace {

constexpr std::chrono::milliseconds kRestOfMark{codec::TimeMark::kStepMs - 1};

std::optional<UtcTime> mark_in(ByteView command) {
  const std::optional<codec::TimeMark> mark = codec::decode_short<codec::TimeMark>(command);
  return mark ? std::optional(UtcTime(std::chrono::milliseconds(mark->time_ms))) : std::nullopt;
}

std::vector<ListedObject> pieces_after(const Line& line, Place after) {
  std::vector<ListedObject> pieces;
  for (const Line::Item& piece : line.pieces()) {
    if (piece.last > after) pieces.push_back(line.listed(piece));
  }
  return pieces;
}

}  // namespace

std::optional<UtcTime> latest_time_of(std::span<const raft::Entry> entries) {
  for (auto entry = entries.rbegin(); entry != entries.rend(); ++entry) {
    if (entry->kind != raft::EntryKind::kCommand || !entry->payload) continue;
    if (codec::decode_short<codec::DropDatabase>(*entry->payload)) break;
    if (const std::optional<UtcTime> mark = mark_in(*entry->payload)) return *mark + kRestOfMark;
  }
  return std::nullopt;
}

EntryReader::EntryReader(ObjectStore& store, const Line& line, Place after)
    : line_(line), after_(after), fetcher_(store, pieces_after(line, after)), place_(after) {}

const Object* EntryReader::upcoming() const {
  const ListedObject* piece = fetcher_.upcoming();
  return piece != nullptr && piece->cluster == branch().cluster() ? &piece->object : nullptr;
}

Result<TimedEntry> EntryReader::next(const Cancel& is_cancelled) {
  if (place_.index == branch().tip().index) return enter_next_branch(is_cancelled);
  while (entries_.empty() || entries_.back().id.index <= place_.index) {
    if (upcoming() == nullptr || upcoming()->previous.index > place_.index) {
      return Status(Code::kCorrupt, damage_.message() + "; the last position that can be restored is " +
                                        line_.text_at(place_));
    }
    DQLITE_TRY(load_piece(is_cancelled));
  }
  return entries_[++place_.index - entries_.front().id.index];
}

Result<TimedEntry> EntryReader::enter_next_branch(const Cancel& is_cancelled) {
  DQLITE_TRY(check_rest(is_cancelled));
  entries_.clear();
  checksums_.clear();
  mark_.reset();
  place_.branch++;
  place_.index = branch().start().index;
  return TimedEntry{branch().start(), {}, {}, {}};
}

Status EntryReader::check_rest(const Cancel& is_cancelled) {
  while (upcoming() != nullptr) DQLITE_TRY(load_piece(is_cancelled));
  return Status::ok();
}

// A corrupt piece yields no entries. That is not an error yet, because another piece may overlap it.
Status EntryReader::load_piece(const Cancel& is_cancelled) {
  const Object piece = *upcoming();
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
    damage_ = entries.status().in(name_of(branch().cluster(), piece) + " is corrupt");
    return Status::ok();
  }
  take_entries(piece, *entries);
  return compare_overlap(piece);
}

void EntryReader::take_entries(const Object& piece, const std::vector<PieceEntry>& entries) {
  if (std::exchange(mark_term_, piece.last.term) != piece.last.term) mark_.reset();
  std::vector<size_t> unmarked;  // since the last mark
  const size_t count = branch().last_in(piece) - piece.previous.index;
  for (size_t i = 0; i < count; i++) {
    const ByteView command = entries[i].kind == raft::EntryKind::kCommand ? entries[i].payload : ByteView();
    entries_.push_back({{piece.previous.index + 1 + i, piece.last.term}, command, piece.time, piece.time});
    const std::optional<UtcTime> mark = mark_in(command);
    if (mark) mark_ = mark;
    unmarked.push_back(i);
    if (!mark_ || codec::decode_short<codec::DropDatabase>(command)) continue;
    for (const size_t first = mark ? 0 : unmarked.size() - 1; unmarked.size() > first; unmarked.pop_back()) {
      entries_[unmarked.back()].time = *mark_;
      entries_[unmarked.back()].latest = *mark_ + kRestOfMark;
    }
  }
}

Status EntryReader::compare_overlap(const Object& piece) {
  const raft::Index shared_after = upcoming() != nullptr ? upcoming()->previous.index : branch().tip().index;
  for (const TimedEntry& entry : entries_) {
    const raft::Index index = entry.id.index;
    if (Place{place_.branch, index} <= after_ || (index <= shared_after && !checksums_.contains(index)))
      continue;
    const uint64_t checksum = codec::checksum(entry.command);
    if (checksums_.try_emplace(index, checksum).first->second == checksum) continue;
    return {
        Code::kRefused,
        formatted("the archive has two histories with the same positions: entry {} in {} differs from that "
                  "in another piece, so a copy of the cluster has written to this store; restore {}, or move "
                  "the pieces of one history away",
                  index, name_of(branch().cluster(), piece), position_text(branch().cluster(), index - 1))};
  }
  checksums_.erase(checksums_.begin(), checksums_.upper_bound(shared_after));
  return Status::ok();
}

}  // namespace dqlite::extension::archive
