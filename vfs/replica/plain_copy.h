// A user's plain file with the name of a database that has no page on this node yet. Its owner may have copied it from
// another member, so a transfer takes pages from it (staged_copy.h).
//
// The file is only read, and without a lock, so the caller must compare each page with its hash. One thread at a time.
#pragma once

#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "codec/base/threads/worker.h"
#include "vfs/file/checkpoint_record.h"

namespace dqlite::vfs {

class PlainCopy {
 public:
  // Returns the file at `path` or its candidate (stray_files.h), if that is a database with this page size.
  static std::optional<PlainCopy> find(Files& files, const std::string& path, uint32_t page_size);

  // Returns false if the file lacks the page, or cannot be read.
  bool read(uint32_t page_number, std::span<uint8_t> out);
  // Returns the page hashes if the file has exactly the pages of `state`, and may become the database's own file.
  std::optional<std::vector<uint64_t>> hashes_if_identical(const CheckpointRecord& state,
                                                           const Cancel& is_cancelled);

 private:
  PlainCopy(std::shared_ptr<DataFile> file, bool is_movable)
      : file_(std::move(file)), is_movable_(is_movable) {}

  std::shared_ptr<DataFile> file_;
  bool is_movable_;  // true if the file has no other name, no other user, and no content in a -wal
};

}  // namespace dqlite::vfs
