// Large blocks of memory: how they are allocated, how many are kept for reuse, and that the rest goes back to
// the system.
#include "codec/base/system/large_blocks.h"

#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <cstdint>
#include <cstdlib>
#include <cstring>
#include <thread>
#include <vector>

// CppUTest comes last, since it redefines `new`.
#include <CppUTest/TestHarness.h>

using namespace dqlite;

namespace {

constexpr size_t kMiB = 1 << 20;

// True if memory is mapped at this address.
bool is_mapped(void* block) {
  unsigned char unused = 0;
  return mincore(block, 1, &unused) == 0 || errno != ENOMEM;
}

}  // namespace

TEST_GROUP(LargeBlocks){void setup() override{base::give_back_kept_blocks();
}
void teardown() override {
  base::give_back_kept_blocks();
}

void* allocate(size_t size) {
  void* block = base::allocate_large_block(size);
  CHECK_TRUE(block != nullptr);
  std::memset(block, 7, size);
  return block;
}
}
;

TEST(LargeBlocks, small_and_huge_ones_are_left_to_the_c_library) {
  POINTERS_EQUAL(nullptr, base::allocate_large_block(0));
  POINTERS_EQUAL(nullptr, base::allocate_large_block(base::kSmallestLargeBlock - 1));
  POINTERS_EQUAL(nullptr, base::allocate_large_block(base::kLargestLargeBlock + 1));
  for (const size_t size : {base::kSmallestLargeBlock, base::kLargestLargeBlock}) {
    CHECK_TRUE(base::free_large_block(allocate(size)));
  }
}

TEST(LargeBlocks, blocks_of_others_are_told_from_them_by_their_address) {
  void* ours = allocate(kMiB);
  void* other = std::aligned_alloc(4096, 4096);  // is aligned like a large block
  CHECK_FALSE(base::free_large_block(other));
  CHECK_FALSE(base::free_large_block(static_cast<char*>(ours) + 4096));
  CHECK_FALSE(base::free_large_block(static_cast<char*>(ours) + 16));
  CHECK_FALSE(base::free_large_block(nullptr));
  std::free(other);
  CHECK_TRUE(base::free_large_block(ours));
  CHECK_FALSE(base::free_large_block(ours));
}

TEST(LargeBlocks, one_that_is_freed_is_the_next_of_its_size_until_all_are_given_back) {
  void* block = allocate(kMiB);
  CHECK_TRUE(base::free_large_block(block));
  CHECK_EQUAL(kMiB, base::kept_block_bytes());
  void* smaller = allocate(kMiB / 2);
  CHECK_TRUE(block != smaller);
  POINTERS_EQUAL(block, allocate(kMiB - 1));
  CHECK_EQUAL(0U, base::kept_block_bytes());
  CHECK_TRUE(base::free_large_block(block));
  CHECK_TRUE(base::free_large_block(smaller));
  CHECK_TRUE(base::give_back_kept_blocks());
  CHECK_EQUAL(0U, base::kept_block_bytes());
  CHECK_FALSE(is_mapped(block));
  CHECK_FALSE(is_mapped(smaller));
  CHECK_FALSE(base::give_back_kept_blocks());
}

TEST(LargeBlocks, what_is_freed_beyond_a_limit_goes_back_at_once) {
  std::vector<void*> blocks;
  for (size_t i = 0; i < 2 * base::kMostKeptBytes / kMiB; i++) blocks.push_back(allocate(kMiB));
  for (void* block : blocks) CHECK_TRUE(base::free_large_block(block));
  CHECK_EQUAL(base::kMostKeptBytes, base::kept_block_bytes());
  CHECK_FALSE(is_mapped(blocks.back()));
}

TEST(LargeBlocks, blocks_beyond_the_number_of_slots_are_left_to_the_c_library) {
  std::vector<void*> blocks;
  while (void* block = base::allocate_large_block(base::kSmallestLargeBlock)) {
    blocks.push_back(block);
    CHECK_TRUE(blocks.size() < 10000);
  }
  CHECK_TRUE(blocks.size() > 100);
  for (void* block : blocks) CHECK_TRUE(base::free_large_block(block));
}

TEST(LargeBlocks, threads_never_get_the_same_one) {
  std::vector<std::thread> threads;
  std::atomic<int> wrong{0};
  for (int number = 1; number <= 4; number++) {
    threads.emplace_back([number, &wrong] {
      for (int i = 0; i < 2000; i++) {
        auto* block =
            static_cast<volatile int*>(base::allocate_large_block(base::kSmallestLargeBlock << (i % 2)));
        if (block == nullptr) continue;
        *block = number;
        if (i % 16 == 0) std::this_thread::yield();
        wrong += *block != number;
        wrong += !base::free_large_block(const_cast<int*>(block));
        if (i % 100 == 0) base::give_back_kept_blocks();
      }
    });
  }
  for (std::thread& thread : threads) thread.join();
  CHECK_EQUAL(0, wrong.load());
  base::give_back_kept_blocks();
  CHECK_EQUAL(0U, base::kept_block_bytes());
}

TEST(LargeBlocks, a_forked_child_has_its_own) {
  void* block = allocate(kMiB);
  const pid_t child = fork();
  if (child == 0) _exit(base::free_large_block(block) && base::give_back_kept_blocks() ? 0 : 1);
  int status = -1;
  CHECK_EQUAL(child, waitpid(child, &status, 0));
  CHECK_EQUAL(0, status);
  CHECK_EQUAL(7, static_cast<char*>(block)[kMiB - 1]);
  CHECK_TRUE(base::free_large_block(block));
}
