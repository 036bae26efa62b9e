// The first bytes of a database file.
#pragma once

#include <cstdint>

#include "codec/base/status.h"
#include "vfs/os/files.h"

namespace dqlite::vfs {

struct FileHeader {
  uint64_t file_size = 0;
  bool is_sqlite = false;     // "SQLite format 3\0" and a valid page size
  bool is_plain = false;      // see codec::has_plain_header
  bool is_blank = false;      // only zeros, or empty
  uint8_t write_version = 0;  // offset 18: 1 with a rollback journal, 2 with a WAL
  uint8_t read_version = 0;   // offset 19
  uint32_t page_size = 0;     // 0 unless is_sqlite
  uint32_t stamp = 0;         // offset 24: the change counter
  uint32_t stamp_twin = 0;    // offset 92: equal to it in a valid header
  // Offset 28, or 0 if SQLite ignores that field because the two counters differ. With 0 it takes the size of
  // the file (fileformat2.html, "In-header database size").
  uint32_t page_count = 0;
};

constexpr size_t kFileHeaderSize = 100;
constexpr size_t kPageCountOffset = 28;
constexpr size_t kSchemaCookieOffset = 40;

Result<FileHeader> read_file_header(DataFile& file);
FileHeader parse_file_header(ByteView first_bytes, uint64_t file_size);
// True if the file itself, without its -wal, has a table or a view. Fails unless it is a readable SQLite database.
Result<bool> has_schema_rows(Files& files, const std::string& path);

}  // namespace dqlite::vfs
