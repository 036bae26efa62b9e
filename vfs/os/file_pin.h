// Keeps a file open without a descriptor, by mapping one page of it.
//
// A mapping refers to the open file description from which it was made. So the description, its locks and the inode
// last until the page is unmapped, also if the file is deleted. A forked child does not inherit the mapping. Private to
// vfs/os; used by one thread at a time.
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <string>

#include "codec/base/status.h"

namespace dqlite::vfs {

class FilePin {
 public:
  // Returns null if the file cannot be mapped, or if pins have used up their half of vm.max_map_count.
  static std::unique_ptr<FilePin> of(int descriptor);
  FilePin() = default;
  ~FilePin();
  FilePin(const FilePin&) = delete;
  FilePin& operator=(const FilePin&) = delete;

  // Reads a file that cannot be opened any more; slow. Its last page of memory is padded with zeros, and a page that
  // the disk cannot read counts as its end. `path` is for messages.
  Result<size_t> read(uint64_t offset, std::span<uint8_t> out, const std::string& path);
  // Called in a forked child, where the address may belong to another mapping.
  void abandon() { address_ = nullptr; }

 private:
  bool resize(size_t size);

  void* address_ = nullptr;
  size_t size_ = 1;
};

}  // namespace dqlite::vfs
