// Large blocks of memory, each of which comes directly from the operating system and goes back to it.
//
// The C library treats such blocks in the same way at first. But when one is freed, it takes all blocks up to
// that size from its heaps from then on. A process with many threads has many heaps, and each of them then
// keeps twice as much free memory. So one large transaction would leave the whole process larger for good.
// Any thread may call these functions. They take no lock, so they work in a forked child, too.
#pragma once

#include <cstddef>

namespace dqlite::base {

// The C library maps blocks from twice this size on. But it trims its heap when a few of this size are free,
// as the pieces of a snapshot are again and again, and the next ones would cost page faults.
constexpr size_t kSmallestLargeBlock = 64 << 10;
// The size up to which the C library adapts.
constexpr size_t kLargestLargeBlock = 32 << 20;

// Returns null if the system has no memory, if there are too many blocks, or if the size is out of these
// bounds.
void* allocate_large_block(size_t size);

// Returns false if `block` is not one of these. Some blocks are kept for the next ones, since memory that is
// new to a process is slow.
bool free_large_block(void* block);

constexpr size_t kMostKeptBytes = 16 << 20;
size_t kept_block_bytes();

// Returns the kept blocks to the system, when a busy time is over. False: there were none.
bool give_back_kept_blocks();

// Returns the free parts of the C library's heaps to the system, if that is glibc. Unlike the other functions, it
// takes the locks of those heaps.
void trim_heap();

}  // namespace dqlite::base
