// The hash of each page of one database file: a corrupt page is found when it is read, and never becomes a log
// entry [A6].
//
//   dqlite-node/db-<id>.sums     8 bytes a page, little-endian: codec::page_hash, from page 1
//
// The XOR of all hashes is the rolling checksum of the checkpoint record, which proves that the table belongs
// to the record. The table is never synced. If it was lost, or is older than the file, it fails that proof
// and is computed again from the file, whose pages must then give the record's checksum.
//
// It takes 8 bytes a page in memory: 2 MB for 1 GB of 4096-byte pages. A private part of DatabaseFile, which
// guards it.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "codec/base/status.h"
#include "vfs/file/page_changes.h"
#include "vfs/os/files.h"

namespace dqlite::vfs {

class PageSums {
 public:
  PageSums() = default;
  explicit PageSums(std::vector<uint64_t> sums);

  // Returns 0 above the end, as for a page of zeros.
  [[nodiscard]] uint64_t of(uint32_t page_number) const {
    return page_number <= sums_.size() ? sums_[page_number - 1] : 0;
  }
  // Fills `out` with the hashes from `first_page` on.
  void copy_to(uint32_t first_page, std::span<uint64_t> out) const;
  [[nodiscard]] uint64_t total() const { return total_; }

  // Returns the total that `apply` would leave. The time depends only on the pages that change or are truncated.
  [[nodiscard]] uint64_t total_after(uint32_t page_count, const PageChanges& changes) const;
  // Needs no memory if `has_room_for(page_count)`.
  void apply(uint32_t page_count, const PageChanges& changes);
  [[nodiscard]] bool has_room_for(uint32_t page_count) const { return page_count <= sums_.capacity(); }
  // Returns a copy with room for an eighth more than `page_count`, so that a growing table is seldom copied.
  [[nodiscard]] PageSums with_room_for(uint32_t page_count) const;

  static Result<PageSums> load(Files& files, const std::string& path, uint32_t page_count);
  Status save(Files& files, const std::string& path) const;
  // Writes the blocks of the table that hold these pages, ascending, and truncates its file to its size.
  Status save_changed(Files& files, const std::string& path, const std::vector<uint32_t>& page_numbers) const;

 private:
  [[nodiscard]] Bytes encode(size_t first, size_t count) const;

  std::vector<uint64_t> sums_;
  uint64_t total_ = 0;
};

}  // namespace dqlite::vfs
