// The `operator new` of this test program, which counts allocations and can fail on one thread.
#pragma once

namespace dqlite::vfs::test {

// Skips the current test if allocations can neither be counted nor fail.
void require_own_new();
// Makes one allocation of this thread throw std::bad_alloc, after `count` more that succeed. A
// negative count: none.
void fail_new_after(int count);
// Returns true if an allocation has failed since the last `fail_new_after`.
bool new_has_failed();
// Returns how many allocations of this thread have succeeded since the last `fail_new_after`. 0 if a
// sanitizer has its own `operator new`.
int new_count();

// Excludes allocations of the test itself, as long as this object exists.
class UncountedNew {
 public:
  UncountedNew();
  ~UncountedNew();
  UncountedNew(const UncountedNew&) = delete;

 private:
  int saved_;
};

}  // namespace dqlite::vfs::test
