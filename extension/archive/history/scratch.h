// What the comparison of one transaction must remember. It is in memory up to a limit, and beyond that in temporary
// files. One thread.
#pragma once

#include <functional>
#include <memory>
#include <unordered_map>
#include <vector>

#include "extension/archive/history/page_set.h"
#include "vfs/os/files.h"

namespace dqlite::extension::archive {

struct Scratch {
  std::function<Result<std::shared_ptr<vfs::DataFile>>()> create_file;
  // Called for each page or block that is read. An error ends the comparison.
  std::function<Status()> pause = [] { return Status::ok(); };
  size_t memory_bytes = 8 << 20;  // for each of the classes below
};

// The content that pages had before a transaction.
class SavedPages {
 public:
  explicit SavedPages(const Scratch& scratch) : scratch_(scratch) {}

  // Keeps the first content of a page that is saved twice.
  Status save(uint32_t number, ByteView page);
  // Returns null for a page that was not saved.
  Result<SharedBytes> find(uint32_t number) const;
  void clear();

 private:
  const Scratch& scratch_;
  std::unordered_map<uint32_t, SharedBytes> in_memory_;
  PageSet in_file_;
  std::shared_ptr<vfs::DataFile> file_;  // sparse, with each page at its offset in the database
  size_t page_size_ = 0;
};

// Counts the hashes that were added more than once, by an external merge sort.
class DuplicateCounter {
 public:
  explicit DuplicateCounter(const Scratch& scratch) : scratch_(scratch) {}

  Status add(uint64_t hash);
  // May be called once.
  Result<uint64_t> count();

 private:
  // Ascending hashes: those in `block`, and then those in the file from `offset` to `end`.
  struct Run {
    std::vector<uint64_t> block{};
    size_t position = 0;
    uint64_t offset = 0;
    uint64_t end = 0;
  };

  Status read_block(Run& run);

  const Scratch& scratch_;
  std::vector<uint64_t> unsorted_;
  std::vector<Run> runs_;
  std::shared_ptr<vfs::DataFile> file_;
};

}  // namespace dqlite::extension::archive
