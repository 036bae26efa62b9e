// The hash function of this project: XXH3 with 64 bits (Debian's libxxhash-dev, header only).
//
// `checksum` detects torn writes and corruption in records, messages and files. It does not stop an attacker.
// The XOR of the `page_hash` of all pages is a database's rolling checksum. Pure functions; any thread.
#pragma once

#include <cstdint>

#include "codec/bytes.h"

namespace dqlite::codec {

// Returns the hash of `bytes`. The seed distinguishes equal bytes that belong to different things: a
// segment's salt, a page number.
uint64_t checksum(ByteView bytes, uint64_t seed = 0);

// Returns the lower half, for formats that have four bytes for it.
uint32_t checksum32(ByteView bytes, uint64_t seed = 0);

// Returns the share of one page in its database's rolling checksum. `page` must have the canonical form
// (codec/page.h), and `page_number` counts from 1. A page of zeros has the share 0: so a page that came into
// the database's range and was never written, which reads as zeros, needs no lookup.
uint64_t page_hash(uint32_t page_number, ByteView page);

}  // namespace dqlite::codec
