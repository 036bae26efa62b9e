// Encodes a page as its difference from its own previous version.
//
// A small change is encoded as the bytes that it made (`encode_ranges`), a larger one by LZ4 with the old
// page as the dictionary. A page without a previous version, or one that does not shrink, is sent whole, with
// LZ4 if that helps. A page equal to its previous version costs nothing but its number. Pure functions; any
// thread may call them.
#pragma once

#include <span>

#include "codec/base/status.h"
#include "codec/bytes.h"

namespace dqlite::codec {

// The bytes of a page that differ from its previous version, with their offsets. For the small changes that
// most transactions make.
//
// LZ4 needs more for these: a long match costs it a byte for each 255, and its tables must be cleared for
// each page.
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

// Both pages must have one size. Returns the number of bytes written, or 0 if `room` is too small or the
// pages are equal.
size_t encode_ranges(ByteView page, ByteView previous, std::span<uint8_t> room);

// `page` holds the previous version, and is changed in place. Returns false if the bytes are no ranges of it;
// then `page` is of no use.
bool apply_ranges(ByteView ranges, std::span<uint8_t> page);

enum class PageForm : uint8_t {
  kWhole = 1,       // the bytes themselves
  kCompressed = 2,  // LZ4 without a dictionary
  kDifference = 3,  // LZ4 with the previous version as dictionary
  kRanges = 4,      // the ranges that changed in the previous version
};

constexpr bool needs_previous(PageForm form) {
  return form == PageForm::kDifference || form == PageForm::kRanges;
}

// Appends the page to `out` in its smallest form, or as ranges if they are few, and returns the form.
// `previous` is empty for a page without a previous version, otherwise exactly as long as `page`. Neither may
// point into `out`, which moves as it grows.
PageForm encode_page(ByteView page, ByteView previous, Bytes& out);

// Rebuilds exactly `page_size` bytes. `previous` must be what the encoder had; a wrong one is found by the
// page's hash in the transaction, not here. Hostile bytes give kCorrupt, and never an access out of bounds.
Result<Bytes> decode_page(PageForm form, ByteView bytes, ByteView previous, uint32_t page_size);

}  // namespace dqlite::codec
