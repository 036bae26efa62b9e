#include "extension/archive/base_writer.h"

#include <algorithm>
#include <utility>

namespace dqlite::extension::archive {

void LaterPieces::add(const Object& piece) {
  constexpr uint64_t kLeastWeight = 16 << 10;
  count++;
  weight_bytes += std::max(piece.size_bytes, kLeastWeight);
}

std::chrono::milliseconds interval_after_change(uint64_t base_bytes, const LaterPieces& later,
                                                std::optional<std::chrono::milliseconds> keep) {
  // A daily base is worth its upload and its drill if the later pieces weigh at least 1/8 of the last base.
  constexpr uint64_t kBaseSizeDivisor = 8;
  if (later.weight_bytes >= base_bytes / kBaseSizeDivisor) return kBusyBaseInterval;

  // A deleted row leaves the archive at most two idle intervals after the next base, which is promised to be two
  // weeks after `keep`.
  return std::clamp<std::chrono::milliseconds>(keep.value_or(kIdleBaseInterval), kBusyBaseInterval,
                                               kIdleBaseInterval);
}

const Line::Item& newest_base(const Line& line, UtcTime now) {
  const size_t branch = line.heads().back().last.branch;
  return *std::ranges::min_element(line.heads(), {}, [&](const Line::Item& head) {
    return std::pair(head.last.branch != branch, time_between(now, head.object.time));
  });
}

Status BaseWriter::begin(std::unique_ptr<raft::SnapshotSource> stream, UtcTime now) {
  Result<Bytes> bytes = stream->read(0, vfs::kSnapshotPrefixBytes);
  if (bytes) bytes = stream->read(0, vfs::snapshot_header_size(*bytes));
  const Result<vfs::SnapshotHeader> header = bytes ? vfs::decode_snapshot_header(*bytes) : bytes.status();
  if (!header) return header.status().in("cannot read the databases for a base");
  header_ = std::move(*bytes);
  missing_ = header->missing;
  head_ = {ObjectKind::kHead, last_entry_of(*header), stream->last(), now};
  if (stream->size_bytes() > header_.size()) stream_ = std::move(stream);
  return Status::ok();
}

std::string BaseWriter::part_name(uint64_t number) const {
  return name_of(cluster_, {ObjectKind::kPart, head_.last, head_.previous, head_.time, number});
}

Status BaseWriter::write_part(ObjectStore& objects) {
  const uint64_t offset = header_.size() + written_parts_ * kPartBytes;
  const Result<Bytes> pages = stream_->read(offset, kPartBytes);
  if (!pages) return pages.status().in("cannot read the databases for a base");
  DQLITE_TRY_VALUE(const uint64_t size, objects.write(part_name(written_parts_), *pages, is_cancelled_));
  written_parts_++;
  head_.size_bytes += size;
  if (offset + pages->size() == stream_->size_bytes()) stream_.reset();
  return Status::ok();
}

Status BaseWriter::write_head(ObjectStore& objects) {
  may_have_head_ = true;
  const Result<uint64_t> size = objects.write(name_of(cluster_, head_), header_, is_cancelled_);
  if (size) head_.size_bytes += *size;
  return size.status();
}

Status BaseWriter::write_all(ObjectStore& objects) {
  Status status;
  while (status && has_parts_left()) status = write_part(objects);
  if (status) status = write_head(objects);
  if (!status) remove_parts(objects);
  return status;
}

void BaseWriter::remove_parts(ObjectStore& objects) {
  stream_.reset();
  while (!may_have_head_ && written_parts_ > 0 && !is_cancelled_() &&
         objects.store().remove(part_name(--written_parts_), is_cancelled_)) {
  }
}

}  // namespace dqlite::extension::archive
