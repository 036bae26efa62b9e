// XXH3 with the AVX2 instructions of x86-64, for checksum.cc.
#pragma once

#include <cstddef>
#include <cstdint>

namespace dqlite::codec {

// Requires a processor that has them.
uint64_t checksum_avx2(const uint8_t* bytes, size_t size, uint64_t seed);

}  // namespace dqlite::codec
