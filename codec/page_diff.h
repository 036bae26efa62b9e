// Encodes a page as its difference from its own previous version.
//
// A small change is encoded as the bytes that it made (codec/page_ranges.h), a larger one by LZ4 with the old
// page as the dictionary. A page without a previous version, or one that does not shrink, is sent whole, with
// LZ4 if that helps. A page equal to its previous version costs nothing but its number. Pure functions; any
// thread may call them.
#pragma once

#include "codec/base/status.h"
#include "codec/bytes.h"

namespace dqlite::codec {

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
