// A segment is one file of the log: a header of 4096 bytes, records, and zeros up to its fixed size.
//
// It is written completely (header and zeros) and synced under the name `spare-<n>` before it takes its first
// record. Then it is renamed to `log-<sequence>-<first index>`, and the directory is synced. So a bad header
// under a `spare-` name means nothing, and under a live name it is damage [B12]. The zeros are written ahead,
// not only allocated: then the sync of a record changes no metadata, which is faster. The header shares no
// block with a record and is never written again.
//
//   offset  bytes  field
//        0      8  magic "dqliteLG"
//        8      4  format version (1)
//       12      4  checksum of bytes 16..63
//       16      8  salt: seeds every checksum of the segment's records, so that bytes of another never pass
//       24      8  size of the file
//       32     16  cluster id, high and low half; zeros: made before the node belonged to a cluster
//       48      -  zeros
//
// The sequence number and the first index are in the name for people; recovery relies on the segment's first
// record. A live Segment is immutable, except for the content of its file. It is shared between threads, and
// keeps its descriptor while anybody reads from it, even after the file was unlinked.
#pragma once

#include <algorithm>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "codec/base/status.h"
#include "codec/bytes.h"
#include "raft/core/types.h"
#include "raft/log/disk.h"
#include "raft/log/record.h"

namespace dqlite::raft {

constexpr uint64_t kSegmentHeaderBytes = 4096;
constexpr uint64_t kMinSegmentBytes = 2 * kSegmentHeaderBytes;

struct SegmentHeader {
  uint64_t salt = 0;
  uint64_t size_bytes = 0;
  uint64_t cluster_id_high = 0;
  uint64_t cluster_id_low = 0;
};

struct Segment {
  std::string path;
  SegmentHeader header;
  uint64_t sequence = 0;     // 0: a spare
  uint64_t first_batch = 0;  // number of the first batch in it
  std::unique_ptr<File> file;
};

// Returns the smallest valid size of a segment that is at least `bytes`.
constexpr uint64_t valid_segment_bytes(uint64_t bytes) {
  const uint64_t blocks = (std::max(bytes, kMinSegmentBytes) + kSegmentHeaderBytes - 1) / kSegmentHeaderBytes;
  return blocks * kSegmentHeaderBytes;
}

// Returns the size of the segment that follows one of `previous_bytes`.
constexpr uint64_t grown_segment_bytes(uint64_t previous_bytes, uint64_t full_bytes) {
  return std::min(2 * previous_bytes, full_bytes);
}

// The size of a segment that has room for one record with this payload.
constexpr uint64_t segment_bytes_for(uint64_t payload_length) {
  return valid_segment_bytes(kSegmentHeaderBytes + kBeginBytes + record_bytes(payload_length) + kFooterBytes);
}

// Writes header and zeros, and syncs. After a failure (kFull: no space) the file is removed.
Result<std::unique_ptr<Segment>> create_segment(Disk& disk, const std::string& path,
                                                const SegmentHeader& header);

// Reads and checks the header of a live segment. kCorrupt: the header is not valid, or the file has another
// size. kRefused: the segment belongs to another cluster, and to none of the `former` ones.
Result<std::unique_ptr<Segment>> open_segment(Disk& disk, const std::string& path, uint64_t cluster_id_high,
                                              uint64_t cluster_id_low,
                                              const std::vector<ClusterId>& former = {});

// Reads the header alone, whatever cluster it belongs to.
Result<SegmentHeader> read_segment_header(File& file, const std::string& path);

struct SegmentName {
  uint64_t sequence = 0;
  Index first = 0;
};

std::string segment_name(const SegmentName& name);
std::optional<SegmentName> parse_segment_name(const std::string& name);
std::string spare_name(uint64_t number);
bool is_spare_name(const std::string& name);

// Reads a segment from front to back through one buffer of 1 MiB, whatever the size of its records.
//
// Used only on the thread that opens the log.
class SegmentReader {
 public:
  static constexpr size_t kBufferBytes = 1 << 20;

  SegmentReader(File& file, uint64_t size_bytes) : file_(file), size_bytes_(size_bytes) {}

  // Returns a view of `length` bytes at `offset`, valid until the next call. `length` is at most
  // kBufferBytes, and the range lies within the segment. kIo: a read error; kCorrupt: the file is shorter
  // than the segment.
  Result<ByteView> view(uint64_t offset, size_t length);

 private:
  File& file_;
  uint64_t size_bytes_;
  Bytes buffer_;
  uint64_t buffer_offset_ = 0;
};

}  // namespace dqlite::raft
