// The state of all databases of a node as one byte stream, and its arrival on another node.
//
// The stream is a header (vfs/replica/snapshot_header.h), and then for each database the pages of its file as
// of the newest checkpoint, in canonical form. Databases may be at different log indexes; each skips entries
// at or below its own [A5]. The sender pins versions of the files, so its checkpoints continue. A database
// that the sender lacks and cannot fetch is named as missing.
//
// The receiver keeps the stream in files of the node's directory (vfs/replica/incoming_stream.h). These may
// be left from a transfer that was interrupted; otherwise they begin as this node's own stream, so that equal
// pieces need not travel. `install` then has these steps:
//
//   1. every database in the stream is compared with its rolling checksum
//   2. the stream is made durable, with a note that an installation has begun
//   3. databases that the stream names as dropped are erased, and others that may have been dropped are moved aside
//   4. each database here moves to its state in the stream
//   5. the sender's drops and missing databases are stored, and the stream is removed
//
// A database that has no page here takes the arrived file as its own, if its pages come first there. All
// others move through the checkpoint journal. After a crash `finish_installation` completes the steps at the
// next start [B10].
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "vfs/replica/database_set.h"
#include "vfs/replica/snapshot_header.h"

namespace dqlite::vfs {

class IncomingStream;

// The sender's side. One thread at a time; the set must outlive it.
class SnapshotReader {
 public:
  // `log_start`: an entry whose effects are known to be in the files. `last` is not before it.
  static Result<std::unique_ptr<SnapshotReader>> open(DatabaseSet& databases, LogPoint log_start = {});
  ~SnapshotReader();

  [[nodiscard]] LogPoint last() const { return header_.last; }
  [[nodiscard]] uint64_t size_bytes() const { return size_bytes_; }
  [[nodiscard]] bool is_empty() const { return size_bytes_ == encoded_header_.size(); }  // no page at all
  [[nodiscard]] bool is_partial() const { return !header_.missing.empty(); }
  // Returns `size` bytes at `offset`, or fewer at the end. May be called again for the same offset.
  Result<Bytes> read(uint64_t offset, size_t size);

 private:
  struct Part {
    SharedDatabase database;
    PinnedVersion file;
    ReadSnapshot reader;
    uint64_t begin = 0;  // offset of its first page in the stream
  };

  // A page of which only the first part was asked for: its rest usually comes next.
  struct SplitPage {
    const Part* part = nullptr;
    uint32_t number = 0;
    Bytes bytes;
  };

  SnapshotReader() = default;
  Status read_pages(const Part& part, uint64_t offset, std::span<uint8_t> out);
  Status read_split(const Part& part, uint32_t page_number);

  SnapshotHeader header_;
  Bytes encoded_header_;
  SplitPage split_;
  std::vector<std::unique_ptr<Part>> parts_;
  uint64_t size_bytes_ = 0;
};

// The receiver's side: `write` on one thread, then `install` on the applier thread.
class SnapshotWriter {
 public:
  static Result<std::unique_ptr<SnapshotWriter>> open(DatabaseSet& databases);
  ~SnapshotWriter();  // leaves no trace without `install` or `keep`

  // Returns codec::checksum of each piece that was there when the stream was opened; the last one may be
  // shorter.
  Result<std::vector<uint64_t>> held(size_t piece_bytes);
  // Keeps what was written, for the next transfer to begin with.
  void keep() { stays_ = true; }
  Status write(uint64_t offset, ByteView bytes);
  // Moves all databases to the stream's state. kCorrupt: the stream is not what its header says, and nothing
  // has changed.
  Status install();

 private:
  SnapshotWriter(DatabaseSet& databases, std::unique_ptr<IncomingStream> stream);
  Status copy_local_state();

  DatabaseSet& databases_;
  std::unique_ptr<IncomingStream> stream_;
  bool stays_ = false;
};

// Removes what an interrupted transfer has left. Called when nobody continues with it.
Status discard_kept_stream(DatabaseSet& databases);

// Completes an installation that a crash interrupted. Called when a node starts.
Status finish_installation(DatabaseSet& databases);

}  // namespace dqlite::vfs
