// The header of a snapshot's stream (vfs/replica/snapshot.h), in front of the pages. All integers are
// little-endian.
//
//   u32 "DQSN", u16 version (4 without pages, else 3 if a database is missing, else 2 if one was ever dropped, else 1),
//       u32 size of the header
//   u64 index, u64 term: everything up to here is in the stream
//   from version 2 on: u64 index, u64 term of the newest drop (vfs/replica/catalog.h)
//   u32 number of databases, and for each:
//       u64 id, text name, u32 page size, u32 page count, u64 index, u64 term, u64 rolling checksum
//   from version 3 on: the missing databases, in the same form
//   only in version 4: u64 export id of the first database; the IDs of the others follow it
//   u32 number of dropped databases, and for each u64 id; left out if there are none. Versions of the library before
//       0.8.0 take this for padding
//   zeros, so that the header takes a multiple of 4096 bytes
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
  LogPoint last_drop{};
  // Databases that exist, and whose pages the sender lacks. None has an entry between its `index` and `last`.
  std::vector<CheckpointRecord> missing{};
  std::vector<uint64_t> dropped{};  // the newest ones that the sender knows
  // If this is not 0, no pages follow. The receiver fetches them from the sender's exports, whose IDs begin here.
  uint64_t first_export = 0;
};

// Returns the size of the header that a stream begins with, from at least kSnapshotPrefixBytes of it; 0 if it
// is none.
constexpr size_t kSnapshotPrefixBytes = 10;
size_t snapshot_header_size(ByteView stream);

Bytes encode(const SnapshotHeader& header);
Result<SnapshotHeader> decode_snapshot_header(ByteView bytes);

// The error for an arrived stream that is of no use.
Status unusable_snapshot(const std::string& what);

}  // namespace dqlite::vfs
