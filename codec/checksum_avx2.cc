// This file is compiled with -mavx2. So it uses no inline function of C++: the linker might give its copy to
// other callers.
#include "codec/checksum_avx2.h"

#ifdef __AVX2__
#define XXH_INLINE_ALL
#include <xxhash.h>

uint64_t dqlite::codec::checksum_avx2(const uint8_t* bytes, size_t size, uint64_t seed) {
  return XXH3_64bits_withSeed(bytes, size, seed);
}
#endif
