#include "codec/page.h"

#include <algorithm>
#include <bit>
#include <iterator>

#include "codec/big_endian.h"

namespace dqlite::codec {

namespace {

// Offsets in the database header (SQLite's file format, section 1.3).
constexpr size_t kHeaderSize = 100;
constexpr char kMagic[] = "SQLite format 3";  // includes the final zero
constexpr size_t kPageSize = 16;
constexpr size_t kWriteVersion = 18;
constexpr size_t kReadVersion = 19;
constexpr size_t kReservedBytes = 20;
constexpr size_t kPayloadFractions = 21;
constexpr size_t kChangeCounter = 24;
constexpr size_t kSchemaCookie = 40;
constexpr size_t kExpansion = 72;              // zeros, up to the next field
constexpr size_t kVersionValidFor = 92;        // copy of the change counter
constexpr uint8_t kRollbackJournal = 1;        // 2 would be WAL
constexpr uint8_t kTableLeaf = 13;             // type of a b-tree page, section 1.6
constexpr size_t kShortestCipherTrailer = 16;  // cksumvfs has 8

bool has_only_zeros(ByteView bytes) {
  return std::ranges::all_of(bytes, [](uint8_t byte) { return byte == 0; });
}

}  // namespace

bool is_page_size(uint64_t size) {
  return size >= kMinPageSize && size <= kMaxPageSize && std::has_single_bit(size);
}

// SQLite ignores the expansion bytes, so they count only in a database that has room for a cipher.
bool has_plain_header(ByteView page) {
  if (page.size() < kHeaderSize || !std::equal(std::begin(kMagic), std::end(kMagic), page.begin()))
    return false;
  if (page[kPayloadFractions] != 64 || page[kPayloadFractions + 1] != 32 || page[kPayloadFractions + 2] != 32)
    return false;
  return page[kReservedBytes] == 0 || has_only_zeros(page.subspan(kExpansion, kVersionValidFor - kExpansion));
}

bool has_cipher_trailer(ByteView page) {
  return page[kReservedBytes] >= kShortestCipherTrailer && !has_only_zeros(page.last(page[kReservedBytes]));
}

void make_canonical_page1(std::span<uint8_t> page) {
  if (page.size() < kHeaderSize) return;
  page[kWriteVersion] = kRollbackJournal;
  page[kReadVersion] = kRollbackJournal;
  stamp_page1(page, 0);
}

void make_empty_page1(std::span<uint8_t> page, uint32_t schema_cookie) {
  std::copy(std::begin(kMagic), std::end(kMagic), page.begin());
  page[kPageSize] = static_cast<uint8_t>(page.size() >> 8);
  page[kPageSize + 1] = static_cast<uint8_t>(page.size() >> 16);
  for (size_t i = 0; i < 3; i++)
    page[kPayloadFractions + i] = i == 0 ? 64 : 32;  // the same in every database
  put_big_endian(&page[kSchemaCookie], schema_cookie);
  page[kHeaderSize] = kTableLeaf;
  // The offset at which the cells begin, of which there are none; 65536 is written as 0.
  page[kHeaderSize + 5] = static_cast<uint8_t>(page.size() >> 8);
  make_canonical_page1(page);
}

void stamp_page1(std::span<uint8_t> page, uint32_t stamp) {
  if (page.size() < kHeaderSize) return;
  // Both fields must agree, or SQLite distrusts the header's page count and takes the file's size instead
  // (lockBtree).
  put_big_endian(&page[kChangeCounter], stamp);
  put_big_endian(&page[kVersionValidFor], stamp);
}

// The stamp is not the index itself: a stock writer adds 1 to the counter for each of its transactions, and a
// file that it changed would then have the stamp of the checkpoint at the next index. Multiplication by an
// odd number maps 32 bits one to one; 2^32 divided by the golden ratio keeps the stamps of near indexes far
// apart.
uint32_t stamp_of(uint64_t index) {
  return static_cast<uint32_t>(index) * 0x9E3779B1U;
}

}  // namespace dqlite::codec
