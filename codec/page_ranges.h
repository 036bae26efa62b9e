// The bytes of a page that differ from its previous version, with their offsets. For the small changes that
// most transactions make.
//
// LZ4 (codec/page_diff.h) needs more for these: a long match costs it a byte for each 255, and its tables
// must be cleared for each page. Pure functions; any thread may call them.
//
// The format: for each changed range, ascending,
//
//   varint  distance from the end of the range before, or from the page's beginning
//   varint  length, 1 or more
//   the new bytes
//
// A varint has seven bits in each byte, the lowest first; the top bit says that another byte follows.
//
// Example: the bytes 3 and 4 became 07 08, and byte 500 became 09:
//
//   03 02 07 08   ef 03 01 09        (495 = 0x6f + 3 * 128)
#pragma once

#include <span>

#include "codec/bytes.h"

namespace dqlite::codec {

// Both pages must have one size. Returns the number of bytes written, or 0 if `room` is too small or the
// pages are equal.
size_t encode_ranges(ByteView page, ByteView previous, std::span<uint8_t> room);

// `page` holds the previous version, and is changed in place. Returns false if the bytes are no ranges of it;
// then `page` is of no use.
bool apply_ranges(ByteView ranges, std::span<uint8_t> page);

}  // namespace dqlite::codec
