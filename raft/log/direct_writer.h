// Appends to a file past the page cache, by one call that returns when the bytes are durable (O_DIRECT,
// O_DSYNC). This is faster than a write and a sync where several processes sync at once.
//
// A disk takes whole blocks, so the last one is written again together with what is appended to it, as the
// page cache would do, too. Not every file system supports this: then nothing is written, and the caller
// writes and syncs the usual way. Used by one thread at a time.
#pragma once

#include <cstdint>
#include <cstdlib>
#include <memory>

#include "codec/base/descriptors.h"
#include "codec/base/status.h"
#include "codec/bytes.h"

namespace dqlite::raft {

class DirectWriter {
 public:
  // `descriptor`: the file, opened through the page cache. `open_files`: the list in which this object notes
  // its own descriptor. Both must outlive this object.
  DirectWriter(int descriptor, base::Descriptors& open_files)
      : descriptor_(descriptor), open_files_(open_files) {}
  ~DirectWriter() { close(); }
  DirectWriter(const DirectWriter&) = delete;
  DirectWriter& operator=(const DirectWriter&) = delete;

  // Appends at `offset`, if the file is long enough already and has only zeros from there on. False: not
  // possible this way, and the caller must write all of `bytes`.
  Result<bool> append(uint64_t offset, ByteView bytes);
  void close();

 private:
  static constexpr size_t kBlockBytes = 4096;
  static constexpr size_t kMaxBytes = 32 * kBlockBytes;  // larger writes are as fast through the page cache

  bool open();
  bool load_first_block(uint64_t block, uint64_t offset);
  bool is_inside(uint64_t end);

  struct Free {
    void operator()(uint8_t* memory) const { std::free(memory); }
  };

  const int descriptor_;
  base::Descriptors& open_files_;
  int direct_ = -1;
  bool is_possible_ = true;
  uint64_t size_ = 0;  // lower bound of the file's size
  std::unique_ptr<uint8_t[], Free> blocks_;
  uint64_t end_ = 0;  // end of the last append, whose last block is first in `blocks_`; 0: unknown
};

}  // namespace dqlite::raft
