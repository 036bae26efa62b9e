// Reads a segment from front to back through one buffer of 1 MiB, whatever the size of its records.
//
// Used only on the thread that opens the log.
#pragma once

#include <cstdint>

#include "codec/base/status.h"
#include "codec/bytes.h"
#include "raft/log/disk.h"

namespace dqlite::raft {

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
