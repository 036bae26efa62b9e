#include "vfs/replica/snapshot_header.h"

#include "codec/checksum.h"
#include "codec/command.h"
#include "codec/fields.h"
#include "codec/page.h"

namespace dqlite::vfs {
namespace {

constexpr uint32_t kMagic = 0x4e535144;  // "DQSN"
constexpr uint16_t kVersion = 1;
constexpr uint16_t kVersionWithDrops = 2;
constexpr uint16_t kVersionWithMissing = 3;
constexpr uint16_t kVersionWithoutPages = 4;
constexpr uint32_t kLongest = 16 << 20;
constexpr size_t kUnit = 4096;

// The fields between the size of the header and the dropped databases.
void versioned_fields(uint16_t version, auto& m, auto& each) {
  each(m.last);
  if (version >= kVersionWithDrops) each(m.last_drop);
  each(m.databases);
  if (version >= kVersionWithMissing) each(m.missing);
  if (version >= kVersionWithoutPages) each(m.first_export);
}

Status check_databases(const std::vector<CheckpointRecord>& records) {
  for (const CheckpointRecord& record : records) {
    if (!codec::is_page_size(record.page_size) || !codec::is_database_name(record.name)) {
      return unusable_snapshot("invalid database name or page size: '" + record.name + "', page size " +
                               std::to_string(record.page_size));
    }
  }
  return Status::ok();
}

}  // namespace

Status unusable_snapshot(const std::string& what) {
  return {Code::kCorrupt, "cannot use the received snapshot: " + what};
}

Bytes encode(const SnapshotHeader& header) {
  uint16_t version = header.last_drop.index != 0 ? kVersionWithDrops : kVersion;
  if (!header.missing.empty()) version = kVersionWithMissing;
  if (header.first_export != 0) version = kVersionWithoutPages;
  Bytes bytes = write_fields(kMagic, version, uint32_t{0});
  FieldWriter writer(bytes);
  versioned_fields(version, header, writer);
  if (!header.dropped.empty()) writer(header.dropped);
  bytes.resize((bytes.size() + 8 + kUnit - 1) / kUnit * kUnit - 8);
  writer.patch_u32(6, static_cast<uint32_t>(bytes.size() + 8));
  writer.u64(codec::checksum(bytes));
  return bytes;
}

size_t snapshot_header_size(ByteView stream) {
  if (stream.size() < kSnapshotPrefixBytes) return 0;
  codec::Reader reader(stream);
  const bool is_it = reader.u32() == kMagic;
  reader.u16();  // the version is for `decode_snapshot_header` to judge
  const uint32_t size = reader.u32();
  return is_it && size > kSnapshotPrefixBytes + 8 && size <= kLongest ? size : 0;
}

Result<SnapshotHeader> decode_snapshot_header(ByteView bytes) {
  const size_t size = snapshot_header_size(bytes);
  if (size == 0) return unusable_snapshot("it does not begin with a snapshot header");
  const uint16_t version = codec::Reader(bytes.subspan(4)).u16();
  if (version < kVersion || version > kVersionWithoutPages) {
    return Status(Code::kUnsupported, "the received snapshot has unsupported format version " +
                                          std::to_string(version) +
                                          " (this build supports versions 1 to 4); upgrade this node");
  }
  if (bytes.size() != size) return unusable_snapshot("its header is truncated");
  const ByteView checked = bytes.first(size - 8);
  if (codec::Reader(bytes.last(8)).u64() != codec::checksum(checked)) {
    return unusable_snapshot("checksum mismatch in its header");
  }
  FieldReader reader(checked.subspan(kSnapshotPrefixBytes));
  SnapshotHeader header;
  versioned_fields(version, header, reader);
  if (reader.remaining() >= sizeof(uint32_t)) reader(header.dropped);
  DQLITE_TRY(check_databases(header.databases));
  DQLITE_TRY(check_databases(header.missing));
  if (reader.failed()) return unusable_snapshot("its header is truncated");
  return header;
}

}  // namespace dqlite::vfs
