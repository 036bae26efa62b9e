#include "vfs/replica/snapshot_header.h"

#include "codec/checksum.h"
#include "codec/command.h"
#include "codec/page.h"

namespace dqlite::vfs {
namespace {

constexpr uint32_t kMagic = 0x4e535144;  // "DQSN"
constexpr uint16_t kVersion = 1;
constexpr uint16_t kVersionWithDrops = 2;
constexpr uint16_t kVersionWithMissing = 3;
constexpr uint32_t kLongest = 16 << 20;
constexpr size_t kUnit = 4096;

void write_databases(codec::Writer& writer, const std::vector<CheckpointRecord>& records) {
  writer.u32(static_cast<uint32_t>(records.size()));
  for (const CheckpointRecord& record : records) {
    writer.u64(record.database);
    writer.text(record.name);
    writer.u32(record.page_size);
    writer.u32(record.page_count);
    writer.u64(record.index);
    writer.u64(record.term);
    writer.u64(record.checksum);
  }
}

Status read_databases(codec::Reader& reader, std::vector<CheckpointRecord>& records) {
  const uint32_t count = reader.u32();
  for (uint32_t i = 0; i < count && !reader.failed(); i++) {
    CheckpointRecord record;
    record.database = reader.u64();
    record.name = reader.text();
    record.page_size = reader.u32();
    record.page_count = reader.u32();
    record.index = reader.u64();
    record.term = reader.u64();
    record.checksum = reader.u64();
    if (!codec::is_page_size(record.page_size) || !codec::is_database_name(record.name)) {
      return unusable_snapshot("invalid database name or page size: '" + record.name + "', page size " +
                               std::to_string(record.page_size));
    }
    records.push_back(std::move(record));
  }
  return reader.failed() ? unusable_snapshot("its header is truncated") : Status::ok();
}

}  // namespace

Status unusable_snapshot(const std::string& what) {
  return {Code::kCorrupt, "cannot use the received snapshot: " + what};
}

Bytes encode(const SnapshotHeader& header) {
  Bytes bytes;
  codec::Writer writer(bytes);
  writer.u32(kMagic);
  uint16_t version = header.last_drop.index != 0 ? kVersionWithDrops : kVersion;
  if (!header.missing.empty()) version = kVersionWithMissing;
  writer.u16(version);
  writer.u32(0);
  writer.u64(header.last.index);
  writer.u64(header.last.term);
  if (version >= kVersionWithDrops) {
    writer.u64(header.last_drop.index);
    writer.u64(header.last_drop.term);
  }
  write_databases(writer, header.databases);
  if (version >= kVersionWithMissing) write_databases(writer, header.missing);
  if (!header.dropped.empty()) writer.u32(static_cast<uint32_t>(header.dropped.size()));
  for (const uint64_t id : header.dropped) writer.u64(id);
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
  if (version < kVersion || version > kVersionWithMissing) {
    return Status(Code::kUnsupported, "the received snapshot has unsupported format version " +
                                          std::to_string(version) +
                                          " (this build supports versions 1 to 3); upgrade this node");
  }
  if (bytes.size() != size) return unusable_snapshot("its header is truncated");
  const ByteView checked = bytes.first(size - 8);
  if (codec::Reader(bytes.last(8)).u64() != codec::checksum(checked)) {
    return unusable_snapshot("checksum mismatch in its header");
  }
  codec::Reader reader(checked.subspan(kSnapshotPrefixBytes));
  SnapshotHeader header;
  header.last.index = reader.u64();
  header.last.term = reader.u64();
  if (version >= kVersionWithDrops) header.last_drop = {reader.u64(), reader.u64()};
  DQLITE_TRY(read_databases(reader, header.databases));
  if (version >= kVersionWithMissing) DQLITE_TRY(read_databases(reader, header.missing));
  const uint32_t drop_count = reader.remaining() >= sizeof(uint32_t) ? reader.u32() : 0;
  if (drop_count > reader.remaining() / sizeof(uint64_t)) return unusable_snapshot("its header is truncated");
  header.dropped.resize(drop_count);
  for (uint64_t& id : header.dropped) id = reader.u64();
  return header;
}

}  // namespace dqlite::vfs
