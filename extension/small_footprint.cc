// Keeps the library's threads small if the process has a limit of address space. Without one, every call here
// goes straight to the C library.
//
// glibc reserves 8 MB of stack for a thread, and an arena of 64 MB at the thread's first malloc or free. With a
// dozen threads that is all that a limit leaves to the application. mallopt() would change the application's
// own malloc, so the library's threads stay away from malloc instead:
//
// 1. The linker sends the library's calls of malloc and its kin here (--wrap), also those of the C++ runtime,
//    libuv and OpenSSL. Small blocks come from a SlabHeap.
// 2. pthread_create, qsort and opendir call malloc themselves. One thread calls them for the others, and gets the one arena.
// 3. The first use of a thread_local of a loaded library calls malloc, unless the loader has put the variables
//    into its static reserve. The library asks for that.
//
// Threads that resolve names or run SQL for clients still get an arena while there is room for one. Builds with
// sanitizers lack this file. tests/process/address_space_test.py measures the result.
#include <dirent.h>
#include <link.h>
#include <pthread.h>

#include <algorithm>
#include <atomic>
#include <bit>
#include <cerrno>
#include <condition_variable>
#include <cstring>
#include <functional>
#include <memory>
#include <mutex>
#include <new>

#include "codec/base/address_space.h"
#include "codec/base/fork.h"
#include "codec/base/large_blocks.h"
#include "codec/base/slab_heap.h"

// NOLINTBEGIN(bugprone-reserved-identifier, cert-dcl37-c, cert-dcl51-cpp, readability-identifier-naming): the linker's names
extern "C" {
void* __real_malloc(size_t size);
void* __real_calloc(size_t count, size_t size);
void* __real_realloc(void* block, size_t size);
void* __real_aligned_alloc(size_t alignment, size_t size);
void __real_free(void* block);
DIR* __real_opendir(const char* path);
DIR* __real_fdopendir(int descriptor);
int __real_closedir(DIR* directory);
void __real_qsort(void* items, size_t count, size_t size, int (*compare)(const void*, const void*));
int __real_pthread_create(pthread_t* thread, const pthread_attr_t* attributes, void* (*run)(void*),
                          void* argument);

// True on the threads that the library has started under a limit.
thread_local bool dqlite_is_small_thread = false;
}

namespace dqlite::extension {
namespace {

// As much as macOS gives to the threads on which SQLite runs there.
constexpr size_t kSmallStackBytes = 512 << 10;

constinit base::SlabHeap slab_heap;
std::atomic<bool> is_space_limited{false};  // stays true, because blocks of `slab_heap` may be in use

bool check_space_limit() {
  if (!is_space_limited && base::address_space_limit()) is_space_limited = true;
  return is_space_limited;
}

// These fork handlers are installed before all others of the library, which may allocate.
[[gnu::constructor(101)]] void prepare_small_footprint() {
#ifdef __x86_64__
  // A TLS descriptor makes the loader use its static reserve if that has room. On arm64 they are the default.
  asm volatile("lea dqlite_is_small_thread@tlsdesc(%%rip), %%rax" ::: "rax");
#endif
  const auto unlock = [] { slab_heap.mutex().unlock(); };
  ::pthread_atfork([] { slab_heap.mutex().lock(); }, unlock, unlock);
  check_space_limit();
}

bool is_for_slab_heap(size_t size) {
  return is_space_limited.load(std::memory_order_relaxed) && size <= base::SlabHeap::kLargestBlock;
}

// glibc takes the thread-local variables of the whole program from each stack.
size_t thread_local_bytes() {
  size_t total = 0;
  ::dl_iterate_phdr(
      [](dl_phdr_info* module, size_t, void* sum) {
        for (int i = 0; i < module->dlpi_phnum; i++) {
          if (module->dlpi_phdr[i].p_type == PT_TLS)
            *static_cast<size_t*>(sum) += module->dlpi_phdr[i].p_memsz;
        }
        return 0;
      },
      &total);
  return total;
}

struct ThreadStart {
  pthread_t* thread;
  void* (*run)(void*);
  void* argument;
};

// Returns an error number, as pthread_create does.
int start_small_thread(const ThreadStart& start) {
  auto* copy = new (std::nothrow) ThreadStart(start);
  if (copy == nullptr) return EAGAIN;
  const auto begin = [](void* passed) {
    const ThreadStart own = *std::unique_ptr<ThreadStart>(static_cast<ThreadStart*>(passed));
    dqlite_is_small_thread = true;
    return own.run(own.argument);
  };
  pthread_attr_t attributes;
  ::pthread_attr_init(&attributes);
  ::pthread_attr_setstacksize(&attributes, kSmallStackBytes + thread_local_bytes());
  const int error = __real_pthread_create(start.thread, &attributes, begin, copy);
  ::pthread_attr_destroy(&attributes);
  if (error != 0) delete copy;
  return error;
}

// The thread `dqlite-libc`, which makes those calls for the library's threads that use malloc. Like them, it has
// all signals blocked (codec/base/thread.h).
class LibcThread {
 public:
  // Returns an error number. Called before another thread of the library starts, so by the application.
  int ensure_started() {
    const std::lock_guard one_caller(callers_);
    if (is_running_) return 0;
    pthread_t own{};
    if (const int error = start_small_thread({&own, serve, this})) return error;
    ::pthread_detach(own);
    is_running_ = true;
    return 0;
  }

  // `job` must not throw, or wait for long.
  void run(const std::function<void()>& job) {
    const std::lock_guard one_caller(callers_);
    std::unique_lock lock(mutex_);
    job_ = &job;
    changed_.notify_all();
    changed_.wait(lock, [this] { return job_ == nullptr; });
  }

 private:
  static void* serve(void* object) {
    ::pthread_setname_np(::pthread_self(), "dqlite-libc");
    LibcThread& self = *static_cast<LibcThread*>(object);
    std::unique_lock lock(self.mutex_);
    for (;;) {
      self.changed_.wait(lock, [&] { return self.job_ != nullptr; });
      (*self.job_)();
      self.job_ = nullptr;
      self.changed_.notify_all();
    }
  }

  std::mutex callers_;  // guards is_running_, and lets one job in at a time
  bool is_running_ = false;
  std::mutex mutex_;  // guards job_
  std::condition_variable changed_;
  const std::function<void()>* job_ = nullptr;
};

base::ProcessLocal<LibcThread> libc_thread;

// A thread of the application has its arena anyway.
template <typename Function>
auto call_without_own_arena(Function function) {
  if (!dqlite_is_small_thread) return function();
  decltype(function()) result{};
  int error = 0;
  const auto job = [&] {
    result = function();
    error = errno;
  };
  libc_thread.get().run(std::ref(job));
  errno = error;
  return result;
}

}  // namespace

extern "C" {

void* __wrap_malloc(size_t size) {
  return is_for_slab_heap(size) ? slab_heap.allocate(size) : __real_malloc(size);
}

void __wrap_free(void* block) {
  if (!is_space_limited.load(std::memory_order_relaxed)) return __real_free(block);
  if (slab_heap.owns(block)) return slab_heap.free(block);
  if (!base::free_large_block(block)) __real_free(block);
}

void* __wrap_calloc(size_t count, size_t size) {
  size_t total = 0;
  if (__builtin_mul_overflow(count, size, &total) || !is_for_slab_heap(total))
    return __real_calloc(count, size);
  void* block = slab_heap.allocate(total);
  return block == nullptr ? nullptr : std::memset(block, 0, total);
}

void* __wrap_realloc(void* block, size_t size) {
  if (block == nullptr) return __wrap_malloc(size);
  if (!slab_heap.owns(block)) return __real_realloc(block, size);
  void* moved = __wrap_malloc(size);
  if (moved == nullptr) return nullptr;
  std::memcpy(moved, block, std::min(size, base::SlabHeap::usable_size(block)));
  slab_heap.free(block);
  return moved;
}

// Nobody passes such a block to realloc.
void* __wrap_aligned_alloc(size_t alignment, size_t size) {
  constexpr size_t kLargeBlockAlignment = 4096;
  const size_t least = std::max(alignment, size);
  if (is_for_slab_heap(least)) return slab_heap.allocate(std::bit_ceil(least));
  void* large =
      is_space_limited && alignment <= kLargeBlockAlignment ? base::allocate_large_block(size) : nullptr;
  return large != nullptr ? large : __real_aligned_alloc(alignment, size);
}

int __wrap_pthread_create(pthread_t* thread, const pthread_attr_t* attributes, void* (*run)(void*),
                          void* argument) {
  if (attributes != nullptr || !check_space_limit())
    return __real_pthread_create(thread, attributes, run, argument);
  try {
    if (const int error = libc_thread.get().ensure_started()) return error;
    return call_without_own_arena([&] { return start_small_thread({thread, run, argument}); });
  } catch (const std::bad_alloc&) {
    return EAGAIN;
  }
}

void __wrap_qsort(void* items, size_t count, size_t size, int (*compare)(const void*, const void*)) {
  call_without_own_arena([&] {
    __real_qsort(items, count, size, compare);
    return true;
  });
}

DIR* __wrap_opendir(const char* path) {
  return call_without_own_arena([path] { return __real_opendir(path); });
}

DIR* __wrap_fdopendir(int descriptor) {
  return call_without_own_arena([descriptor] { return __real_fdopendir(descriptor); });
}

int __wrap_closedir(DIR* directory) {
  return call_without_own_arena([directory] { return __real_closedir(directory); });
}

}  // extern "C"
// NOLINTEND(bugprone-reserved-identifier, cert-dcl37-c, cert-dcl51-cpp, readability-identifier-naming)

}  // namespace dqlite::extension
