#include "raft/log/salvage.h"

#include <algorithm>
#include <vector>

#include "raft/log/segment.h"

namespace dqlite::raft {

namespace {

Result<std::string> free_name_aside(Disk& disk, const std::string& directory, const std::string& name) {
  const std::string first = directory + "/damaged-" + name;
  std::string aside = first;
  for (int attempt = 2;; attempt++) {
    DQLITE_TRY_VALUE(bool taken, disk.exists(aside));
    if (!taken) return aside;
    aside = first;
    aside.append("-").append(std::to_string(attempt));
  }
}

Status rename_aside(Disk& disk, const std::string& directory, const std::string& name) {
  Result<std::string> aside = free_name_aside(disk, directory, name);
  return aside ? disk.rename(directory + "/" + name, *aside) : aside.status();
}

// Copies the readable part. The copy has the salt of the original, so that the records stay valid, and zeros
// after them.
Status copy_readable(Disk& disk, const ReadablePart& readable, const std::string& path) {
  DQLITE_TRY_VALUE(std::unique_ptr<Segment> copy, create_segment(disk, path, readable.segment->header));
  Bytes piece;
  for (uint64_t at = kSegmentHeaderBytes; at < readable.end; at += piece.size()) {
    piece.resize(std::min<uint64_t>(SegmentReader::kBufferBytes, readable.end - at));
    Result<size_t> got = readable.segment->file->read(at, piece);
    if (!got || *got != piece.size()) {
      return {Code::kIo, readable.segment->path + ", offset " + std::to_string(at) +
                             ": cannot reread data that was readable before"};
    }
    DQLITE_TRY(copy->file->write(at, piece));
  }
  return copy->file->sync();
}

}  // namespace

Status move_damage_aside(Disk& disk, const std::string& directory, const ReadablePart& readable) {
  DQLITE_TRY_VALUE(std::vector<std::string> names, disk.list(directory));
  // Files are renamed from the newest on, so that a crash leaves a log whose end is missing, never one with a
  // gap.
  std::sort(names.begin(), names.end(), std::greater<>());
  const std::string prefix = directory + "/";
  for (const std::string& name : names) {
    std::optional<SegmentName> parsed = parse_segment_name(name);
    Status moved;
    if (is_spare_name(name) || (parsed && parsed->sequence < readable.first_segment)) {
      moved = disk.remove(prefix + name);
    } else if (parsed && parsed->sequence > readable.last_segment) {
      moved = rename_aside(disk, directory, name);
    }
    if (!moved) return moved;
  }
  if (readable.segment != nullptr) {
    const std::string copy = directory + "/" + spare_name(0);
    DQLITE_TRY(copy_readable(disk, readable, copy));
    const std::string& path = readable.segment->path;
    const std::string name = path.substr(path.rfind('/') + 1);
    DQLITE_TRY_VALUE(std::string aside, free_name_aside(disk, directory, name));
    // The damaged segment's second name is durable before it loses the first, so it is never without a name.
    DQLITE_TRY(disk.link(path, aside));
    DQLITE_TRY(disk.sync_directory(directory));
    DQLITE_TRY(disk.rename(copy, path));
  }
  return disk.sync_directory(directory);
}

}  // namespace dqlite::raft
