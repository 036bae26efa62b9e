#include "tests/vfs/failing_new.h"

#include <CppUTest/PlatformSpecificFunctions.h>

#include <cstdlib>

#include "tests/lib/sanitizers.h"
#include "tests/lib/skip.h"

namespace dqlite::vfs::test {
namespace {

thread_local int allocations_granted = -1;
thread_local int allocations_left = -1;
thread_local bool failed = false;

}  // namespace

void require_own_new() {
  skip_if(kHasSanitizer, "the sanitizer has its own operator new");
}

bool new_has_failed() {
  return failed;
}

int new_count() {
  return allocations_granted - allocations_left;
}

UncountedNew::UncountedNew() : saved_(allocations_left) {
  allocations_left = -1;
}

UncountedNew::~UncountedNew() {
  allocations_left = saved_;
}

namespace {

void* allocate(std::size_t size) {
  if (allocations_left >= 0 && allocations_left-- == 0) {
    failed = true;
    return nullptr;  // CppUTest's operator new throws
  }
  return std::malloc(size);
}

}  // namespace

void fail_new_after(int count) {
  // CppUTest's operator new gets its memory from this function.
  PlatformSpecificMalloc = allocate;
  allocations_granted = allocations_left = count;
  failed = false;
}

}  // namespace dqlite::vfs::test
