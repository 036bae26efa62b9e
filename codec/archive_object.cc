#include "codec/archive_object.h"

#include <lz4.h>

#include <algorithm>
#include <string>

#include "codec/checksum.h"

namespace dqlite::codec {
namespace {

constexpr uint32_t kArchiveMagic = 0x52415144;  // "DQAR"
constexpr uint32_t kArchiveVersion = 1;
constexpr size_t kArchiveChecksumBytes = 8;

uint64_t archive_checksum(std::string_view name, ByteView bytes) {
  return checksum(bytes, checksum(as_bytes(name)));
}

}  // namespace

Bytes begin_archive_object(uint64_t fingerprint, const std::array<uint8_t, 32>& salt, ByteView content) {
  Bytes object;
  Writer out(object);
  out.u32(kArchiveMagic);
  out.u32(kArchiveVersion);
  out.u64(fingerprint);
  out.raw(salt);
  out.u32(static_cast<uint32_t>(content.size()));
  const int size = static_cast<int>(content.size());
  const int room = LZ4_compressBound(size);
  object.resize(kArchiveHeaderBytes + room);
  const int used = LZ4_compress_default(reinterpret_cast<const char*>(content.data()),
                                        reinterpret_cast<char*>(&object[kArchiveHeaderBytes]), size, room);
  object.resize(kArchiveHeaderBytes + used);
  return object;
}

void finish_archive_object(std::string_view name, Bytes& object) {
  Writer(object).u64(archive_checksum(name, object));
}

Result<ArchiveObject> decode_archive_object(std::string_view name, ByteView stored, size_t most_bytes) {
  const ByteView checked = stored.first(stored.size() - std::min(stored.size(), kArchiveChecksumBytes));
  Reader in(checked);
  if (in.u32() != kArchiveMagic) return Status(Code::kCorrupt, "corrupt object: it has no valid header");
  if (Reader(stored.last(kArchiveChecksumBytes)).u64() != archive_checksum(name, checked))
    return Status(Code::kCorrupt, "corrupt object: checksum mismatch; it was changed, truncated or renamed");
  if (const uint32_t version = in.u32(); version > kArchiveVersion) {
    return Status(Code::kUnsupported, "unsupported archive format " + std::to_string(version) +
                                          "; use a later version of dqlite");
  } else if (version == 0) {
    return Status(Code::kCorrupt, "corrupt object: it has no version");
  }
  ArchiveObject object;
  object.header.fingerprint = in.u64();
  const ByteView salt = in.raw(object.header.salt.size());
  std::copy(salt.begin(), salt.end(), object.header.salt.begin());
  object.header.content_bytes = in.u32();
  object.block = in.rest();
  if (object.block.empty() || object.block.size() > most_bytes || object.header.content_bytes > most_bytes)
    return Status(Code::kCorrupt, "corrupt object: its size is out of range");
  return object;
}

Result<Bytes> archive_object_content(const ArchiveObject& object) {
  Bytes content(object.header.content_bytes);
  const int size = LZ4_decompress_safe(
      reinterpret_cast<const char*>(object.block.data()), reinterpret_cast<char*>(content.data()),
      static_cast<int>(object.block.size()), static_cast<int>(content.size()));
  if (size != static_cast<int>(content.size()))
    return Status(Code::kCorrupt, "corrupt object: its content cannot be decompressed");
  return content;
}

}  // namespace dqlite::codec
