// The state of all databases of a node, and its arrival on another node.
//
// A snapshot's stream begins with a header (vfs/replica/snapshot_header.h). Databases may be at different log indexes;
// each skips entries at or below its own [A5]. The sender pins their states, so its checkpoints continue. A database
// that the sender lacks and cannot fetch is named as missing.
//
// A member gets only the header, and fetches the pages that differ from its own files (vfs/replica/page_transfer.h).
// In a *plain* stream, all pages follow the header, as of each database's newest checkpoint. The archive stores that form,
// and an older version may have left one behind in an interrupted installation.
//
// The receiver keeps the stream in the node's directory (vfs/replica/incoming_stream.h). A snapshot has these steps:
//
//   1. the pages are fetched, and checked on arrival
//   2. the stream and the fetched pages are made durable, with a note that an installation has begun
//   3. databases that the stream names as dropped are erased, and others that may have been dropped are moved aside
//   4. each database here moves to its state in the stream
//   5. the sender's drops and missing databases are stored, and the stream is removed
//
// A database without local pages normally takes the received file as its own. The other databases are updated through
// the checkpoint journal. After a crash, `finish_installation` completes the steps at the next start [B10].
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "vfs/replica/node_storage.h"
#include "vfs/replica/snapshot_header.h"

namespace dqlite::vfs {

class IncomingStream;
class StateExports;
struct SnapshotFetch;

// The sender's side. One thread at a time; the storage must outlive it.
class SnapshotReader {
 public:
  enum class Pages : uint8_t { kInStream, kExported };

  // `log_start`: an entry whose effects are known to be in the files. `last` is not before it.
  static Result<std::unique_ptr<SnapshotReader>> open(NodeStorage& storage, LogPoint log_start = {},
                                                      Pages pages = Pages::kInStream);
  ~SnapshotReader();

  [[nodiscard]] LogPoint last() const { return header_.last; }
  [[nodiscard]] uint64_t size_bytes() const { return size_bytes_; }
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

  explicit SnapshotReader(StateExports& exports) : exports_(exports) {}
  void add(const SharedDatabase& database, LogPoint& last);
  Status read_pages(const Part& part, uint64_t offset, std::span<uint8_t> out);
  Status read_split(const Part& part, uint32_t page_number);

  StateExports& exports_;
  SnapshotHeader header_;
  Bytes encoded_header_;
  SplitPage split_;
  std::vector<std::unique_ptr<Part>> parts_;
  uint64_t size_bytes_ = 0;
};

// The receiver's side: `write` and `begin_fetch` on one thread, then `install` on the applier thread.
class SnapshotWriter {
 public:
  static Result<std::unique_ptr<SnapshotWriter>> open(NodeStorage& storage);
  ~SnapshotWriter();  // cancels the fetch; the files stay until the next snapshot or `discard_kept_stream`

  // `write` and `begin_fetch` fail for a plain stream.
  Status write(uint64_t offset, ByteView bytes);
  // Called when the stream is complete. Begins to fetch its pages from `member`.
  Status begin_fetch(uint64_t member);
  // Valid after `begin_fetch` has succeeded.
  [[nodiscard]] const SnapshotFetch& fetch() const { return *fetch_; }
  // Moves all databases to the stream's state. The fetch must have succeeded.
  Status install();

 private:
  SnapshotWriter(NodeStorage& storage, std::unique_ptr<IncomingStream> stream);

  NodeStorage& storage_;
  DatabaseDirectory& databases_ = storage_.databases();
  std::unique_ptr<IncomingStream> stream_;
  std::shared_ptr<SnapshotFetch> fetch_;
};

// Removes what an interrupted transfer has left. Called when the node needs no snapshot any more.
Status discard_kept_stream(NodeStorage& storage);

// Completes an installation that a crash interrupted. Called when a node starts.
Status finish_installation(NodeStorage& storage);

}  // namespace dqlite::vfs
