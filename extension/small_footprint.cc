// Chooses the stack size of the library's threads, and keeps them small if the process has a limit of address space.
//
// glibc reserves 8 MB of stack for a thread, and an arena of 64 MB at the thread's first malloc. A dozen threads
// would take all that a limit leaves to the application. The linker sends the library's calls of pthread_create
// here (--wrap), because std::thread cannot choose a stack size. Builds with sanitizers lack this file.
//
// musl has no arenas, and its default stack of 128 KB is too small for the SQL statements of remote clients.
#include <link.h>
#include <malloc.h>
#include <pthread.h>

#include <algorithm>
#include <cstdlib>
#include <optional>

#include "codec/base/system/address_space.h"

namespace dqlite::extension {
namespace {

// As much as macOS gives to the threads on which SQLite runs there.
constexpr size_t kSmallStackBytes = 512 << 10;

#ifdef __GLIBC__
// With one arena for so many bytes of the limit, arenas take a sixteenth of it at most.
constexpr size_t kBytesPerArena = size_t{1} << 30;

// A new thread's first use of a thread_local in a loaded library calls malloc, and glibc aborts the process if
// that fails. One TLS descriptor makes the loader put the library's variables into its static reserve instead,
// if that has room. On arm64 all accesses use descriptors.
#ifdef __x86_64__
extern "C" {
[[gnu::used]] thread_local bool dqlite_tls_anchor = false;
}
[[gnu::constructor]] void ask_for_static_tls() {
  asm volatile("lea dqlite_tls_anchor@tlsdesc(%%rip), %%rax" ::: "rax");
}
#endif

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

// The number holds for the whole process, so a number that the operator has chosen stays.
void limit_arenas(size_t address_space) {
  if (::secure_getenv("MALLOC_ARENA_MAX") != nullptr) return;
  ::mallopt(M_ARENA_MAX, static_cast<int>(std::max<size_t>(1, address_space / kBytesPerArena)));
}

// Returns the stack size for a new thread, or nothing for the default.
std::optional<size_t> prepare_thread() {
  const std::optional<size_t> limit = base::address_space_limit();
  if (!limit) return std::nullopt;
  limit_arenas(*limit);
  return kSmallStackBytes + thread_local_bytes();
}
#else
constexpr size_t kLargeStackBytes = 8 << 20;  // the usual default of glibc

std::optional<size_t> prepare_thread() {
  return base::address_space_limit() ? kSmallStackBytes : kLargeStackBytes;
}
#endif

}  // namespace

// NOLINTBEGIN(clang-diagnostic-reserved-identifier, readability-identifier-naming): the
// linker's names
extern "C" int __real_pthread_create(pthread_t* thread, const pthread_attr_t* attributes, void* (*run)(void*),
                                     void* argument);

extern "C" int __wrap_pthread_create(pthread_t* thread, const pthread_attr_t* attributes, void* (*run)(void*),
                                     void* argument) {
  const std::optional<size_t> stack_bytes = attributes == nullptr ? prepare_thread() : std::nullopt;
  if (!stack_bytes) return __real_pthread_create(thread, attributes, run, argument);
  pthread_attr_t sized;
  ::pthread_attr_init(&sized);
  ::pthread_attr_setstacksize(&sized, *stack_bytes);
  const int error = __real_pthread_create(thread, &sized, run, argument);
  ::pthread_attr_destroy(&sized);
  return error;
}
// NOLINTEND(clang-diagnostic-reserved-identifier, readability-identifier-naming)

}  // namespace dqlite::extension
