// The header of a snapshot's stream (vfs/replica/snapshot.h), in front of the pages. All integers are
// little-endian.
//
//   u32 "DQSN", u16 version (2 if a database was ever dropped, else 1), u32 size of the header
//   u64 index, u64 term: everything up to here is in the stream
//   only in version 2: u64 index, u64 term of the newest drop (vfs/replica/catalog.h)
//   u32 number of databases, and for each:
//       u64 id, text name, u32 page size, u32 page count, u64 index, u64 term, u64 rolling checksum
//   zeros, so that the header takes a multiple of 4096 bytes: a stream of the same databases has the same
//   pages at the same offsets
//   u64 checksum of the header before this field
//
// Example: a snapshot of one database, up to entry 9 of term 2, begins
//   44 51 53 4e | 01 00 | 00 10 00 00 | 09 00 00 00 00 00 00 00 | 02 00 00 00 00 00 00 00 | 01 00 00 00
//
// All functions are pure.
#pragma once

#include <cstdint>
#include <vector>

#include "codec/base/status.h"
#include "codec/bytes.h"
#include "vfs/commit/transaction_stage.h"
#include "vfs/file/database_file.h"

namespace dqlite::vfs {

struct SnapshotHeader {
  LogPoint last;
  std::vector<CheckpointRecord> databases;  // their pages follow in this order
  LogPoint last_drop{};  // a database that was created before it, and is not listed, was dropped
};

// Returns the size of the header that a stream begins with, from at least kSnapshotPrefixBytes of it; 0 if it
// is none.
constexpr size_t kSnapshotPrefixBytes = 10;
size_t snapshot_header_size(ByteView stream);

Bytes encode(const SnapshotHeader& header);
Result<SnapshotHeader> decode_snapshot_header(ByteView bytes);

// The error for an arrived stream that is of no use.
Status unusable_snapshot(const std::string& what);

constexpr uint64_t pages_bytes(const CheckpointRecord& record) {
  return uint64_t{record.page_count} * record.page_size;
}

}  // namespace dqlite::vfs
