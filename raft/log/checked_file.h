// Small files whose content is either right or known to be wrong: each holds two copies of it with checksums.
//
// This is the envelope of the files that raft/log/node_files.h lists, reads and writes. If
// one sector is corrupted, the other copy remains. A torn write may leave no valid copy, which the callers
// prevent by alternating slots or a rename. A copy begins at a multiple of 4096 at which its magic stands; of
// several valid ones the highest sequence number counts. Calls block, and may come from any thread.
//
//   offset  bytes  field
//        0      4  magic: what file this is
//        4      4  format version of the body (1, except in `identity`)
//        8      8  checksum of all that follows, seeded with magic and version
//       16      8  sequence number of the writing
//       24      4  length of the body
//       28      4  flags (0, except in `identity`), which older versions ignore and write as 0
//
// Example: the first copy of `peers` (magic "DLQP", body: a count of 0), written for the seventh time:
//
//   44 4c 51 50  01 00 00 00  51 e5 39 41 d1 2b c7 29   magic, version, checksum
//   07 00 00 00 00 00 00 00  04 00 00 00  00 00 00 00   sequence number, length, flags
//   00 00 00 00                                         body
#pragma once

#include <cstdint>
#include <string>

#include "codec/fields.h"
#include "raft/core/types.h"
#include "raft/log/disk.h"

namespace dqlite::raft {

constexpr size_t kCopyAlignment = 4096;

struct CheckedContent {
  uint64_t sequence = 0;
  Bytes body;
  int valid_copies = 0;
  uint32_t version = 1;
  uint32_t flags = 0;
  size_t file_bytes = 0;
};

// Returns the content of the whole file: both copies, each on blocks of its own.
Bytes encode_checked(uint32_t magic, uint64_t sequence, ByteView body, uint32_t version = 1,
                     uint32_t flags = 0);

// Returns kCorrupt if no copy is valid, and kUnsupported if a valid copy has a version above `newest_version`.
// `path` is for the message.
Result<CheckedContent> decode_checked(uint32_t magic, ByteView file, const std::string& path,
                                      uint32_t newest_version = 1);

// Removes `<directory>/<name>` durably, if it exists.
Status remove_file(Disk& disk, const std::string& directory, const std::string& name);

// True if a read failed because the content is corrupt or the medium unreadable, and not for lack of a resource.
inline bool is_file_damage(const Status& status) {
  return status.code() == Code::kCorrupt || status.code() == Code::kIo;
}

// Rewrites a file without taking new space. It must exist with both copies valid, have the size of `bytes`,
// and have a durable name. One copy is written and synced after the other, so that one is valid at every
// moment.
Status rewrite_copies(Disk& disk, const std::string& path, ByteView bytes);

// Creates the directory if it is missing, and makes its name in the parent durable.
Status ensure_directory(Disk& disk, const std::string& path);

}  // namespace dqlite::raft
