// The objects of an archive: their names and their content, format 2. codec/archive_object.h describes the envelope
// that all of them have. Objects are never changed.
//
//   <cluster>/log/<numbers>               a piece: consecutive Raft log entries of one term
//   <cluster>/base/<numbers>              the head of a base: all databases, as of their newest checkpoints
//   <cluster>/pages/<numbers>-<part>      the pages of that base, in parts that are numbered from 0
//   <cluster>/drill/<numbers>             the report of a drill
//
// Format 2 adds *links*, which versions before 0.9.0 ignore. They have no content (lineage.h has their meaning):
//
//   <cluster>/origin/<numbers>-<other>    the cluster has started from a state of the cluster <other>; zeros if of none
//   <cluster>/chosen/<numbers>-<other>    the same, if a person has named that state
//   <cluster>/abandons/<numbers>-<other>  a history of <other> is abandoned, and expires
//   <cluster>/closes/<numbers>-<other>    a history of <other> is replaced, and stays
//
// <cluster> is the cluster's id. <numbers> is <last index>-<last term>-<previous index>-<previous term>-<time>, where
// the time is in milliseconds since 1970. Each number has 16 hexadecimal digits, so names sort by index.
//
//            last                                      previous
//   piece    its last entry                            the entry before its first
//   base     the newest entry in any of its databases  the entry after which a replay begins
//   drill    the entry that was restored               zeros
//   link     an entry of <cluster>                     the entry of <other>
//
// The content, with integers in little-endian:
//
//   piece    for each entry: u8 kind (raft::EntryKind), u32 length, the payload (codec/command.cc)
//   head     the header of a snapshot (vfs/replica/snapshot_header.h)
//   part     the next 8 MiB, or the rest, of the pages that follow this header in a snapshot
//   drill    a text that says what has failed; empty if nothing has
//
// Example: entries 8 and 9 of term 2, after entry 7 of term 1, written on 2026-12-26 at 14:02:11.370 UTC, are
//   <cluster>/log/0000000000000009-0000000000000002-0000000000000007-0000000000000001-000001a2b2a8b82a
//
// Pure functions.
#pragma once

#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "codec/base/status.h"
#include "extension/archive/settings/utc_time.h"
#include "raft/core/types.h"
#include "vfs/replica/snapshot_header.h"

namespace dqlite::extension::archive {

constexpr size_t kPartBytes = 8 << 20;
constexpr size_t kMostPieceEntries = 1 << 18;

enum class ObjectKind : uint8_t { kPiece, kHead, kPart, kDrill, kOrigin, kChosenOrigin, kAbandon, kClose };

// An entry of a cluster's Raft log.
struct Position {
  raft::ClusterId cluster{};
  raft::EntryId entry{};

  // Returns a text such as "p-50b7b80a-28c/951".
  [[nodiscard]] std::string text() const;
  bool operator==(const Position&) const = default;
};

// An object of a cluster, as far as a listing tells.
struct Object {
  ObjectKind kind = ObjectKind::kPiece;
  raft::EntryId last{};
  raft::EntryId previous{};
  UtcTime time{};  // at which it was begun; no transaction in it is later
  uint64_t part = 0;
  uint64_t size_bytes = 0;  // in the store; not a part of the name
  raft::ClusterId other{};  // of a link

  [[nodiscard]] bool is_link() const { return kind >= ObjectKind::kOrigin; }
  [[nodiscard]] bool is_origin() const {
    return kind == ObjectKind::kOrigin || kind == ObjectKind::kChosenOrigin;
  }
  [[nodiscard]] Position target() const { return {other, previous}; }
};

// True if both are the head or a part of the same base.
inline bool is_same_base(const Object& a, const Object& b) {
  return a.last == b.last && a.previous == b.previous && a.time == b.time;
}

// Returns the folder of these objects, with its slash.
std::string folder_of(const raft::ClusterId& cluster, ObjectKind kind);
std::string name_of(const raft::ClusterId& cluster, const Object& object);

struct ListedObject {
  raft::ClusterId cluster;
  Object object;
};
// Returns nothing for a name that no writer gives to an object.
std::optional<ListedObject> parse_name(std::string_view name);

// Returns the newest entry whose effect is in any database of a base.
raft::EntryId last_entry_of(const vfs::SnapshotHeader& header);

// An entry of a piece. `payload` points into the piece's content.
struct PieceEntry {
  raft::EntryKind kind = raft::EntryKind::kNoop;
  ByteView payload;
};

Bytes encode_piece(std::span<const raft::Entry> entries);
// kCorrupt: the content is malformed, or has not as many entries as `piece` says.
Result<std::vector<PieceEntry>> decode_piece(const Object& piece, ByteView content);
// Returns the text of a drill's report, cut short and safe to display.
std::string drill_problem_in(ByteView content);

}  // namespace dqlite::extension::archive
