#include "raft/log/checked_file.h"

#include <optional>

#include "codec/checksum.h"

namespace dqlite::raft {

namespace {

constexpr size_t kCopyHeaderBytes = 32;
constexpr size_t kCopyGuardedFrom = 16;

uint64_t seed_of(uint32_t magic, uint32_t version) {
  return (uint64_t{magic} << 32) | version;
}

std::optional<CheckedContent> decode_copy(uint32_t magic, ByteView bytes) {
  codec::Reader reader(bytes);
  if (reader.u32() != magic) return std::nullopt;
  CheckedContent copy;
  copy.version = reader.u32();
  uint64_t checksum = reader.u64();
  copy.sequence = reader.u64();
  uint32_t length = reader.u32();
  copy.flags = reader.u32();
  ByteView body = reader.raw(length);  // fails without allocating if the length is wrong
  if (reader.failed()) return std::nullopt;
  ByteView guarded = bytes.subspan(kCopyGuardedFrom, kCopyHeaderBytes - kCopyGuardedFrom + length);
  if (codec::checksum(guarded, seed_of(magic, copy.version)) != checksum) return std::nullopt;
  copy.body.assign(body.begin(), body.end());
  return copy;
}

}  // namespace

Bytes encode_checked(uint32_t magic, uint64_t sequence, ByteView body, uint32_t version, uint32_t flags) {
  Bytes guarded;
  codec::Writer inner(guarded);
  inner.u64(sequence);
  inner.u32(static_cast<uint32_t>(body.size()));
  inner.u32(flags);
  inner.raw(body);
  Bytes file;
  codec::Writer writer(file);
  for (int copy = 0; copy < 2; copy++) {
    writer.u32(magic);
    writer.u32(version);
    writer.u64(codec::checksum(guarded, seed_of(magic, version)));
    writer.raw(guarded);
    file.resize((file.size() + kCopyAlignment - 1) / kCopyAlignment * kCopyAlignment);
  }
  return file;
}

Result<CheckedContent> decode_checked(uint32_t magic, ByteView file, const std::string& path,
                                      uint32_t newest_version) {
  std::optional<CheckedContent> newest;
  int valid_copies = 0;
  for (size_t at = 0; at + kCopyHeaderBytes <= file.size(); at += kCopyAlignment) {
    std::optional<CheckedContent> copy = decode_copy(magic, file.subspan(at));
    if (!copy) continue;
    if (copy->version == 0 || copy->version > newest_version) {
      return Status(Code::kUnsupported, formatted("{} has unsupported format version {}: this build supports "
                                                  "version {}; use the newer build that wrote the file",
                                                  path, copy->version, newest_version));
    }
    valid_copies++;
    if (!newest || copy->sequence > newest->sequence) newest = std::move(copy);
  }
  if (!newest) {
    return Status(Code::kCorrupt, path + " (" + std::to_string(file.size()) +
                                      " bytes) is corrupt: no copy has a valid checksum");
  }
  newest->valid_copies = valid_copies;
  newest->file_bytes = file.size();
  return std::move(*newest);
}

Status remove_file(Disk& disk, const std::string& directory, const std::string& name) {
  const Result<bool> exists = disk.exists(directory + "/" + name);
  if (!exists || !*exists) return exists.status();
  const Status removed = disk.remove(directory + "/" + name);
  return removed ? disk.sync_directory(directory) : removed;
}

Status rewrite_copies(Disk& disk, const std::string& path, ByteView bytes) {
  DQLITE_TRY_VALUE(std::unique_ptr<File> file, disk.open(path, false));
  size_t half = bytes.size() / 2;
  for (size_t at : {size_t{0}, half}) {
    DQLITE_TRY(file->write(at, bytes.subspan(at, half)));
    DQLITE_TRY(file->sync());
  }
  return Status::ok();
}

Status ensure_directory(Disk& disk, const std::string& path) {
  DQLITE_TRY(disk.make_directory(path));
  std::string::size_type end = path.find_last_not_of('/');
  std::string::size_type slash = end == std::string::npos ? end : path.rfind('/', end);
  std::string parent = slash == std::string::npos ? "." : slash == 0 ? "/" : path.substr(0, slash);
  return disk.sync_directory(parent);
}

}  // namespace dqlite::raft
