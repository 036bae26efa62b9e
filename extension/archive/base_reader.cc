#include "extension/archive/base_reader.h"

#include <algorithm>
#include <utility>

namespace dqlite::extension::archive {
namespace {

constexpr uint64_t kMostBaseBytes = uint64_t{1} << 43;  // bounds the list of parts

// Returns the parts that have pages of the wanted databases.
std::vector<Object> parts_for(Object part, const vfs::SnapshotHeader& header,
                              const std::vector<DatabaseImage*>& images) {
  std::vector<Object> parts;
  part.kind = ObjectKind::kPart;
  part.size_bytes = kPartBytes;
  uint64_t end = 0;
  for (size_t i = 0; i < images.size(); i++) {
    const uint64_t begin = std::exchange(end, end + vfs::pages_bytes(header.databases[i]));
    if (images[i] == nullptr || begin == end) continue;
    for (part.part = begin / kPartBytes; part.part * kPartBytes < end; part.part++) {
      if (parts.empty() || parts.back().part != part.part) parts.push_back(part);
    }
  }
  if (!parts.empty())
    parts.back().size_bytes = std::min<uint64_t>(kPartBytes, end - parts.back().part * kPartBytes);
  return parts;
}

}  // namespace

raft::EntryId last_entry_of(const vfs::SnapshotHeader& header) {
  raft::EntryId last = std::max(raft::EntryId{header.last.index, header.last.term},
                                raft::EntryId{header.last_drop.index, header.last_drop.term});
  for (const vfs::CheckpointRecord& record : header.databases)
    last = std::max(last, {record.index, record.term});
  return last;
}

Result<vfs::SnapshotHeader> read_head(ObjectStore& store, const raft::ClusterId& cluster, const Object& head,
                                      const IsCancelled& is_cancelled) {
  const std::string name = name_of(cluster, head);
  DQLITE_TRY_VALUE(const Bytes content, store.read(name, is_cancelled));
  Result<vfs::SnapshotHeader> header = vfs::decode_snapshot_header(content);
  if (!header) return header.status().in(name);
  uint64_t bytes = 0;
  for (const vfs::CheckpointRecord& record : header->databases)
    bytes = std::min(bytes + vfs::pages_bytes(record), kMostBaseBytes);
  if (bytes < kMostBaseBytes && last_entry_of(*header) == head.last &&
      header->last.index == head.previous.index)
    return header;
  return Status(Code::kCorrupt, name + " is corrupt: it does not describe the base in its name");
}

BaseReader::BaseReader(ObjectStore& store, const raft::ClusterId& cluster, const Object& head,
                       const vfs::SnapshotHeader& header, const std::vector<DatabaseImage*>& images)
    : name_(name_of(cluster, head)),
      header_(header),
      images_(images),
      fetcher_(store, cluster, parts_for(head, header, images)) {}

Status BaseReader::read(const IsCancelled& is_cancelled) {
  uint64_t end = 0;
  for (size_t i = 0; i < images_.size(); i++) {
    const vfs::CheckpointRecord& record = header_.databases[i];
    const uint64_t begin = std::exchange(end, end + vfs::pages_bytes(record));
    if (images_[i] == nullptr) continue;
    DQLITE_TRY(read_pages(*images_[i], begin, end, is_cancelled));
    if (images_[i]->checksum() != record.checksum)
      return {Code::kCorrupt,
              name_ + " is corrupt: the pages of " + record.name + " do not add up to its checksum"};
  }
  return Status::ok();
}

// A page spans two parts if a database with smaller pages comes before it.
Status BaseReader::read_pages(DatabaseImage& image, uint64_t begin, uint64_t end,
                              const IsCancelled& is_cancelled) {
  Bytes split;
  while (begin < end) {
    if (part_number_ != begin / kPartBytes) {
      part_ = Bytes();
      DQLITE_TRY_VALUE(part_, fetcher_.next(is_cancelled));
      part_number_ = begin / kPartBytes;
    }
    const size_t offset = begin % kPartBytes;
    const size_t size = std::min<uint64_t>(end - begin, kPartBytes - offset);
    if (offset + size > part_.size())
      return {Code::kCorrupt, name_ + " is corrupt: one of its parts is too short"};
    const ByteView bytes = ByteView(part_).subspan(offset, size);
    const bool is_whole = split.empty() && size >= image.page_size();
    ByteView taken = bytes.first(is_whole ? size - size % image.page_size()
                                          : std::min(size, image.page_size() - split.size()));
    begin += taken.size();
    if (!is_whole) {
      codec::Writer(split).raw(taken);
      if (split.size() < image.page_size()) continue;
      taken = split;
    }
    DQLITE_TRY(image.append(taken));
    split.clear();
  }
  return Status::ok();
}

}  // namespace dqlite::extension::archive
