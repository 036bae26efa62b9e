// A temporary file for pages that are too many for memory: frames of a large transaction on their way from
// SQLite or the Raft log to the database file, and old pages that readers need after a large checkpoint.
//
//   dqlite-node/spill-<n>     the page of slot i at i times the page size, no header
//
// The file is unlinked before the first page is written, so the kernel frees it when the last PageImage that
// refers to it is gone, or the process ends. `sweep` removes a name that a crash left in between.
//
// The file is never synced: after a crash its pages come again from the Raft log. The hash of each page is
// kept in memory, so a corrupt page is found when it is read, and is never served.
//
// One thread creates and writes an object; afterwards any thread may read it. A later object can continue the same file.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "vfs/os/files.h"

namespace dqlite::vfs {

class SpillFile {
 public:
  // `directory`: the node's.
  static Result<std::shared_ptr<SpillFile>> create(Files& files, const std::string& directory,
                                                   uint32_t page_size);
  // Returns an empty object whose slots follow these in the same file. This one must not be written any more.
  [[nodiscard]] std::shared_ptr<SpillFile> continuation() const;
  // Frees the space of these slots, which nobody may read any more, in a file that earlier objects keep open. Best effort.
  void abandon() { (void)file_->truncate(begin_); }
  // Returns a path for a temporary file, which `sweep` removes.
  static std::string new_path(const std::string& directory);
  // Removes files that a crash left behind. Called when a node starts.
  static Status sweep(Files& files, const std::string& directory);

  // Replaces what the slot holds, if anything. kFull: there is no disk space.
  Status write(uint32_t slot, uint32_t page_number, ByteView page);
  Status read(uint32_t slot, uint32_t page_number, std::span<uint8_t> out) const;
  [[nodiscard]] uint64_t hash(uint32_t slot) const { return hashes_[slot]; }
  [[nodiscard]] uint32_t page_size() const { return page_size_; }
  // Returns the offset in the file at which the last slot ends.
  [[nodiscard]] uint64_t end() const { return offset_of(hashes_.size()); }

 private:
  SpillFile(std::shared_ptr<DataFile> file, uint32_t page_size, uint64_t begin)
      : file_(std::move(file)), page_size_(page_size), begin_(begin) {}

  [[nodiscard]] uint64_t offset_of(uint64_t slot) const { return begin_ + slot * page_size_; }

  const std::shared_ptr<DataFile> file_;
  const uint32_t page_size_;
  const uint64_t begin_;          // the offset of slot 0
  std::vector<uint64_t> hashes_;  // by slot
};

}  // namespace dqlite::vfs
