#include "vfs/file/file_header.h"

#include <algorithm>
#include <array>
#include <cstring>

#include "codec/big_endian.h"
#include "codec/page.h"

namespace dqlite::vfs {
namespace {

constexpr char kSqliteMagic[] = "SQLite format 3";  // with its final zero

}  // namespace

Result<FileHeader> read_file_header(DataFile& file) {
  DQLITE_TRY_VALUE(auto info, file.info());
  std::array<uint8_t, kFileHeaderSize> bytes{};
  DQLITE_TRY_VALUE(auto got, file.read(0, bytes));
  return parse_file_header(ByteView(bytes).first(got), info.size_bytes);
}

FileHeader parse_file_header(ByteView first_bytes, uint64_t file_size) {
  std::array<uint8_t, kFileHeaderSize> bytes{};
  std::copy_n(first_bytes.begin(), std::min(first_bytes.size(), bytes.size()), bytes.begin());

  FileHeader header;
  header.file_size = file_size;
  header.is_blank = std::all_of(bytes.begin(), bytes.end(), [](uint8_t byte) { return byte == 0; });
  // Big-endian at offset 16; 1 stands for 65536.
  uint32_t page_size = static_cast<uint32_t>(bytes[16] << 8 | bytes[17]);
  if (page_size == 1) page_size = 65536;
  header.is_sqlite = first_bytes.size() >= kFileHeaderSize &&
                     std::memcmp(bytes.data(), kSqliteMagic, sizeof kSqliteMagic) == 0 &&
                     codec::is_page_size(page_size);
  if (header.is_sqlite) header.page_size = page_size;
  header.is_plain = codec::has_plain_header(bytes);
  header.write_version = bytes[18];
  header.read_version = bytes[19];
  header.stamp = codec::get_big_endian(&bytes[24]);
  header.stamp_twin = codec::get_big_endian(&bytes[92]);
  if (header.stamp == header.stamp_twin) header.page_count = codec::get_big_endian(&bytes[kPageCountOffset]);
  return header;
}

// The root of the schema follows the header of the file (fileformat2.html, "B-tree Pages").
Result<bool> has_schema_rows(Files& files, const std::string& path) {
  constexpr uint8_t kTableLeafPage = 13;
  DQLITE_TRY_VALUE(const std::shared_ptr<DataFile> file, files.open_database(path, false));
  DQLITE_TRY_VALUE(const FileHeader header, read_file_header(*file));
  if (!header.is_sqlite) return Status::unexplained(Code::kCorrupt);

  std::array<uint8_t, 5> root{};  // type, first free block, number of cells
  DQLITE_TRY(file->read(kFileHeaderSize, root));
  return root[0] != kTableLeafPage || root[3] != 0 || root[4] != 0;
}

}  // namespace dqlite::vfs
