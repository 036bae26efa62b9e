#include "extension/archive/format.h"

#include <algorithm>
#include <array>
#include <charconv>

#include "codec/base/text/utf8.h"
#include "extension/client/log_position.h"

namespace dqlite::extension::archive {
namespace {

// By ObjectKind.
constexpr std::array<std::string_view, 8> kFolders = {"log",    "base",   "pages",    "drill",
                                                      "origin", "chosen", "abandons", "closes"};
constexpr size_t kDigits = 16;
// No writer approaches these limits, and arithmetic below them cannot overflow.
constexpr uint64_t kIndexLimit = uint64_t{1} << 62;
constexpr uint64_t kTimeLimitMs = uint64_t{1} << 47;

// Returns 0 where the name has no number.
uint64_t number_at(std::string_view name, size_t offset) {
  uint64_t number = 0;
  if (offset + kDigits <= name.size()) std::from_chars(&name[offset], &name[offset] + kDigits, number, 16);
  return number;
}

}  // namespace

std::string Position::text() const {
  return position_text(cluster, entry.index) + "/" + std::to_string(entry.term);
}

std::string folder_of(const raft::ClusterId& cluster, ObjectKind kind) {
  return cluster.text() + "/" + std::string(kFolders[static_cast<size_t>(kind)]) + "/";
}

std::string name_of(const raft::ClusterId& cluster, const Object& object) {
  const auto time_ms = static_cast<uint64_t>(object.time.time_since_epoch().count());
  std::string name =
      formatted("{}{:016x}-{:016x}-{:016x}-{:016x}-{:016x}", folder_of(cluster, object.kind),
                object.last.index, object.last.term, object.previous.index, object.previous.term, time_ms);
  if (object.is_link()) return name + "-" + object.other.text();
  return object.kind == ObjectKind::kPart ? formatted("{}-{:016x}", name, object.part) : name;
}

std::optional<ListedObject> parse_name(std::string_view name) {
  const size_t slash = name.rfind('/');
  if (slash == name.npos || slash <= 2 * kDigits) return std::nullopt;
  const auto* folder = std::ranges::find(kFolders, name.substr(2 * kDigits + 1, slash - 2 * kDigits - 1));
  const auto field = [&](size_t i) { return number_at(name, slash + 1 + i * (kDigits + 1)); };
  if (folder == kFolders.end() || field(0) >= kIndexLimit || field(4) >= kTimeLimitMs) return std::nullopt;
  const raft::ClusterId cluster{number_at(name, 0), number_at(name, kDigits)};
  Object object{static_cast<ObjectKind>(folder - kFolders.begin()),
                {field(0), field(1)},
                {field(2), field(3)},
                UtcTime(std::chrono::milliseconds(field(4)))};
  if (object.kind == ObjectKind::kPart) object.part = field(5);
  if (object.is_link()) object.other = {field(5), number_at(name, name.size() - kDigits)};
  const bool is_ordered = object.is_link()                    ? object.previous.index < kIndexLimit
                          : object.kind == ObjectKind::kPiece ? object.previous.index < object.last.index
                                                              : object.previous.index <= object.last.index;
  return is_ordered && name_of(cluster, object) == name ? std::optional(ListedObject{cluster, object})
                                                        : std::nullopt;
}

raft::EntryId last_entry_of(const vfs::SnapshotHeader& header) {
  raft::EntryId last = std::max(raft::EntryId{header.last.index, header.last.term},
                                raft::EntryId{header.last_drop.index, header.last_drop.term});
  for (const vfs::CheckpointRecord& record : header.databases)
    last = std::max(last, {record.index, record.term});
  return last;
}

Bytes encode_piece(std::span<const raft::Entry> entries) {
  size_t size = 0;
  for (const raft::Entry& entry : entries) size += sizeof(uint8_t) + sizeof(uint32_t) + entry.size_bytes();
  Bytes content;
  content.reserve(size);
  codec::Writer writer(content);
  for (const raft::Entry& entry : entries) {
    writer.u8(static_cast<uint8_t>(entry.kind));
    writer.blob(entry.payload ? ByteView(*entry.payload) : ByteView());
  }
  return content;
}

Result<std::vector<PieceEntry>> decode_piece(const Object& piece, ByteView content) {
  const uint64_t count = piece.last.index - piece.previous.index;
  std::vector<PieceEntry> entries;
  codec::Reader reader(content);
  while (reader.remaining() != 0 && entries.size() < std::min<uint64_t>(count, kMostPieceEntries)) {
    const auto kind = static_cast<raft::EntryKind>(reader.u8());
    if (kind < raft::EntryKind::kNoop || kind > raft::EntryKind::kCommand)
      return Status(Code::kCorrupt,
                    "it has an entry of unknown kind " + std::to_string(static_cast<int>(kind)));
    entries.push_back({kind, reader.blob()});
  }
  if (reader.finished() && entries.size() == count) return entries;
  return Status(Code::kCorrupt,
                "it does not consist of the " + std::to_string(count) + " entries in its name");
}

std::string drill_problem_in(ByteView content) {
  constexpr size_t kLongestProblem = 2000;
  return base::printable_utf8(
      {reinterpret_cast<const char*>(content.data()), std::min(content.size(), kLongestProblem)});
}

}  // namespace dqlite::extension::archive
