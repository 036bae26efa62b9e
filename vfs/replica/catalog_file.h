// The catalog on disk. It repeats what the checkpoint records and `last-drop` say, so that the loss of any one of these
// files is noticed. Versions before 0.8.0 ignore `catalog`, which is out of date after they have run.
//
// Both files are in `dqlite-node`, and their integers are little-endian:
//
//   last-drop   "dqliteD1", u64 index, u64 term, u64 codec::checksum of all before it
//   catalog     "dqliteC1", then changes, of which the last one for an ID counts. Each is a blob and its u64 checksum:
//               u8 kind, u64 database ID, text name, u32 page size, u64 index and u64 term of the newest drop
//
// Example: the change that lists database 7, "a", begins
//   22 00 00 00 | 01 | 07 00 00 00 00 00 00 00 | 01 00 00 00 61 | 00 10 00 00
//
// One thread at a time. Calls block on the disk, and what they write is durable on return.
#pragma once

#include <string>
#include <vector>

#include "vfs/commit/transaction_stage.h"
#include "vfs/os/files.h"

namespace dqlite::vfs {

struct CatalogChange {
  enum class Kind : uint8_t {
    kListed = 1,
    kOutdated = 2,  // it is listed, and this node's copy may lack entries that are not in its Raft log
    kDropped = 3,
    kForgotten = 4,  // it is not listed, although no drop of it is known
  };

  Kind kind = Kind::kForgotten;
  uint64_t database = 0;
  std::string name{};
  uint32_t page_size = 0;
  LogPoint last_drop{};
  static void fields(auto& m, auto& each) { each(m.kind, m.database, m.name, m.page_size, m.last_drop); }
};

class CatalogFile {
 public:
  CatalogFile(Files& files, std::string node_directory)
      : files_(files), node_directory_(std::move(node_directory)) {}

  // These two return what is readable, which is nothing for a missing or corrupt file. kFull: no descriptor is free.
  Result<std::vector<CatalogChange>> read();
  Result<LogPoint> read_last_drop();

  // Fails if the file is not as the last call left it. It must be rewritten then.
  Status append(const CatalogChange& change);
  Status rewrite(const std::vector<CatalogChange>& changes);
  Status write_last_drop(LogPoint drop);
  // The number of changes in the file, or 0 if it must be rewritten.
  [[nodiscard]] size_t change_count() const { return change_count_; }

 private:
  Result<Bytes> read_file(const char* name);
  Status replace_file(const char* name, ByteView bytes);

  Files& files_;
  const std::string node_directory_;
  size_t change_count_ = 0;
  uint64_t size_bytes_ = 0;
};

}  // namespace dqlite::vfs
