// Reads several pages of a database file with one system call when a connection scans it.
//
// The buffer may hold pages of any earlier moment, or of another file. That is harmless, because a page counts only
// if it has the hash that the caller expects. Each connection has its own, and the caller serializes all calls.
#pragma once

#include <cstdint>
#include <span>

#include "codec/bytes.h"
#include "vfs/os/files.h"

namespace dqlite::vfs {

class ReadAhead {
 public:
  static constexpr size_t kRunBytes = 32 << 10;
  // A shorter scan would lose more by the unused pages of its last run than it gains.
  static constexpr uint32_t kPagesBeforeRuns = 16;

  // Called with each page that the connection reads. Returns true if `read` is worth trying for it.
  bool note_read(uint32_t page_number);
  // Copies a page from the PageCache, where `file` has the number `cache_number`, or from a run. Returns false if it
  // has not found the page with that hash, and the caller must read it alone.
  bool read(DataFile& file, uint64_t cache_number, uint32_t page_number, uint64_t hash,
            std::span<uint8_t> out);

 private:
  [[nodiscard]] bool holds(uint64_t offset, size_t size) const;
  void read_run(DataFile& file, uint64_t offset);

  uint32_t last_page_ = 0;
  uint32_t pages_in_order_ = 0;
  uint64_t run_offset_ = 0;
  Bytes run_;
};

}  // namespace dqlite::vfs
