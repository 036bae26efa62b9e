#include "codec/base/threads/memory_retry.h"

#include <chrono>
#include <exception>
#include <new>
#include <thread>

#include "codec/base/clock.h"
#include "codec/base/fork.h"

namespace dqlite::base {

namespace {

constexpr std::chrono::seconds kMemoryTimeout{10};
constexpr std::chrono::milliseconds kMemoryPause{10};

thread_local bool retries_allocation = false;
thread_local Clock::time_point short_since;
thread_local Clock::time_point last_short;
std::new_handler handler_before = nullptr;

// Called by `new` after each failed attempt; when this returns, `new` tries again.
void find_memory() {
  if (!retries_allocation) {
    if (handler_before == nullptr) throw std::bad_alloc();
    return handler_before();
  }
  const Clock::time_point now = Clock::now();
  if (now > last_short + 2 * kMemoryPause) short_since = now;  // some was found in between
  last_short = now;
  if (now > short_since + kMemoryTimeout) throw std::bad_alloc();
  std::this_thread::sleep_for(kMemoryPause);
}

}  // namespace

void have_thread_data() {
  (void)std::uncaught_exceptions();
}

void wait_for_memory() {
  const NoFork no_fork;  // the static has a lock
  static const bool is_installed = [] {
    handler_before = std::set_new_handler(find_memory);
    return true;
  }();
  (void)is_installed;
  have_thread_data();
  retries_allocation = true;
}

}  // namespace dqlite::base
