#include "raft/log/log_reader.h"

#include <algorithm>
#include <span>

#include "raft/log/record.h"
#include "raft/log/segment_reader.h"

namespace dqlite::raft {

namespace {

std::string location_text(const EntryLocation& location) {
  return "entry " + std::to_string(location.id.index) + " of term " + std::to_string(location.id.term) +
         " at " + location.segment->path + ", offset " + std::to_string(location.offset);
}

// Returns how many of the first records follow each other in one segment, and can be read at once.
size_t count_adjacent(std::span<const EntryLocation> locations) {
  constexpr uint64_t kMostBytes = 64 << 10;
  size_t count = 1;
  for (; count < locations.size(); count++) {
    const EntryLocation& last = locations[count - 1];
    const EntryLocation& next = locations[count];
    if (next.segment != last.segment || next.offset != last.offset + last.record_bytes ||
        next.offset + next.record_bytes > locations.front().offset + kMostBytes)
      break;
  }
  return count;
}

// `bytes` begin with the record, as far as the file has it.
Result<Entry> decode_entry(const EntryLocation& location, ByteView bytes) {
  uint64_t salt = location.segment->header.salt;
  std::optional<DecodedHeader> decoded = decode_record_header(bytes, salt);
  bool is_it = decoded && decoded->header.type == RecordType::kEntry &&
               decoded->header.index == location.id.index && decoded->header.term == location.id.term &&
               bytes.size() >= location.record_bytes &&
               record_bytes(decoded->header.payload_length) == location.record_bytes;
  if (!is_it) return Status(Code::kCorrupt, location_text(location) + ": the record is missing or corrupt");
  ByteView payload = bytes.subspan(kRecordHeaderBytes, decoded->header.payload_length);
  if (payload_checksum(payload, salt) != decoded->header.payload_checksum) {
    return Status(Code::kCorrupt, location_text(location) + ": payload checksum mismatch");
  }
  Entry entry{location.id.index, location.id.term, static_cast<EntryKind>(decoded->header.kind), nullptr};
  if (!payload.empty()) entry.payload = std::make_shared<const Bytes>(payload.begin(), payload.end());
  return entry;
}

}  // namespace

Result<std::vector<Entry>> read_entries(const std::vector<EntryLocation>& locations) {
  std::vector<Entry> entries;
  entries.reserve(locations.size());
  Bytes scratch;
  bool has_failed = false;  // entries are read one by one then, to name the one that the disk refuses
  for (std::span left(locations); !left.empty();) {
    const std::span<const EntryLocation> run = left.first(has_failed ? 1 : count_adjacent(left));
    const EntryLocation& first = run.front();
    scratch.resize(run.back().offset + run.back().record_bytes - first.offset);
    const Result<size_t> got = first.segment->file->read(first.offset, scratch);
    if (!got && run.size() == 1) return got.status().in(location_text(first));
    has_failed |= !got;
    if (!got) continue;
    left = left.subspan(run.size());
    const ByteView bytes = ByteView(scratch).first(*got);
    for (const EntryLocation& location : run) {
      DQLITE_TRY_VALUE(
          Entry entry,
          decode_entry(location, bytes.subspan(std::min<size_t>(*got, location.offset - first.offset))));
      entries.push_back(std::move(entry));
    }
  }
  return entries;
}

Result<bool> segment_was_used(Disk& disk, const std::string& path) {
  DQLITE_TRY_VALUE(std::unique_ptr<File> file, disk.open(path, false));
  DQLITE_TRY_VALUE(uint64_t size, file->size());
  SegmentReader reader(*file, size);
  for (uint64_t at = kSegmentHeaderBytes; at < size;) {
    size_t length = std::min<uint64_t>(SegmentReader::kBufferBytes, size - at);
    DQLITE_TRY_VALUE(ByteView bytes, reader.view(at, length));
    if (std::any_of(bytes.begin(), bytes.end(), [](uint8_t byte) { return byte != 0; })) return true;
    at += length;
  }
  return false;
}

Status remove_segments(Disk& disk, const std::deque<std::shared_ptr<Segment>>& segments) {
  for (const auto& segment : segments) {
    if (Status status = disk.remove(segment->path); !status) {
      return status.in("cannot delete an obsolete Raft log segment");
    }
  }
  return Status::ok();
}

}  // namespace dqlite::raft
