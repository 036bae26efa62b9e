// The `new` and `delete` of the library. The application has its own. Sanitizers bring theirs, so their builds
// lack this file.
//
// Large blocks do not come from the C library, whose heaps the application shares: see codec/base/system/large_blocks.h.
#include <cstdlib>
#include <new>

#include "codec/base/system/large_blocks.h"

// The forms for arrays, and those that do not throw, call this one.
void* operator new(std::size_t size) {
  while (true) {
    if (void* large = dqlite::base::allocate_large_block(size)) return large;
    if (void* block = std::malloc(size == 0 ? 1 : size)) return block;
    if (dqlite::base::give_back_kept_blocks()) continue;
    const std::new_handler handler = std::get_new_handler();
    if (handler == nullptr) throw std::bad_alloc();
    handler();
  }
}

void operator delete(void* block) noexcept {
  if (!dqlite::base::free_large_block(block)) std::free(block);
}

void operator delete(void* block, std::size_t /*size*/) noexcept {
  ::operator delete(block);
}
