// Database pages outside SQLite: their sizes, and the canonical form of page 1.
//
// Page 1 of a database file has bytes that belong to the file and not to the data: the two format versions
// (offsets 18 and 19: 2 in WAL mode, otherwise 1), and the change counter with its copy (24..27 and 92..95),
// which the node uses as the checkpoint's stamp so that stock readers drop their caches. In the canonical
// form they are 1, 1 and zeros. Every page 1 is made canonical in one place when it comes in (a frame that
// SQLite wrote, a read of the file), and stamped in one place when it goes to the file. Differences, hashes
// and copies see the canonical form alone. Pure functions; any thread may call them.
#pragma once

#include <cstdint>
#include <span>

#include "codec/bytes.h"

namespace dqlite::codec {

constexpr uint32_t kMinPageSize = 512;
constexpr uint32_t kMaxPageSize = 65536;

// True for a power of two from 512 to 65536.
bool is_page_size(uint64_t size);

// False if the first 100 bytes of page 1 are no SQLite header, or are partly cipher text. The functions below would
// destroy such a page.
bool has_plain_header(ByteView page);
// True if the bytes that page 1 reserves at its end are in use, and are enough for the nonce of a cipher. SQLite
// itself leaves them zero in a new database.
bool has_cipher_trailer(ByteView page);

// Changes `page` in place: the whole of page 1, or at least its first 100 bytes.
void make_canonical_page1(std::span<uint8_t> page);

// Writes page 1 of a database without tables. Its header leaves the number of pages to the size of the file.
// `page` must have the size of a page, and only zeros.
void make_empty_page1(std::span<uint8_t> page, uint32_t schema_cookie);

// Writes `stamp` (big-endian, as SQLite's counter) where a canonical page 1 has its zeros.
void stamp_page1(std::span<uint8_t> page, uint32_t stamp);

// Returns the stamp of a checkpoint at the log index `index`. It depends on nothing else, so that files at
// the same index are equal byte for byte, and it maps the low 32 bits one to one, so that two checkpoints
// differ.
uint32_t stamp_of(uint64_t index);

}  // namespace dqlite::codec
